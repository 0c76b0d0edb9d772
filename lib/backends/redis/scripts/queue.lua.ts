/**
 * The functions that `lua/calls.ts` needs for a queue that may have other claims. Making them takes 10 µs, and most
 * locks are thin.
 *
 * A thin lock is a claim that has a key for itself: a string `<sequence> <claim>`, which expires with the lease.
 *
 * Any other queue is one sorted set with two members for each claim: `<claim>`, whose score is its sequence, and
 * `~<claim>`, whose score is the end of its lease in ms of the server's clock, below zero, so that no clock can mix the
 * two.
 *
 * Half is added to the sequence of a claim that joins behind claims with another `maxHolders`, or behind one with such
 * a half. So if the sequence of the last claim is a whole number, all claims have the same `maxHolders`, and the
 * holders need not be counted.
 *
 * A claim is named `<maxHolders>:<lease in ms>:<process>:<id> <owner>`:
 * - `maxHolders` is 0 for Infinity;
 * - `process` names the channel for its notifications. It is empty if the claim has an exact lease, and so never waits;
 * - `owner` describes the process and may be empty.
 *
 * The holders are derived from the queue and never stored. So a withdrawal needs no further write to grant the next
 * claims, and a server that is out of memory still passes locks on.
 */
export const QUEUE = `
local function maxHoldersOf(claim)
  local maxHolders = tonumber(string.match(claim, '^%d+') or 1)
  return maxHolders == 0 and math.huge or maxHolders
end

local function leaseOf(claim)
  return tonumber(string.match(claim, '^%d+:(%d+):') or 0)
end

local function sizeOf(queue)
  local size = redis.call('ZCARD', queue) / 2
  if size > math.floor(size) then error('the queue is damaged: a claim has only one of its two members') end
  return size
end

local function sequenceOf(queue, claim)
  local score = redis.call('ZSCORE', queue, claim)
  return score and math.floor(score)
end

-- The rule of core/sharing-rule.ts: whether one more claim may hold the key beside the holders. Shared claims share
-- with each other only.
local function admits(holders, maxHolders)
  return holders.count < math.min(holders.lowest, maxHolders)
    and (holders.count == 0 or (maxHolders == math.huge) == (holders.lowest == math.huge))
end

local function addHolder(holders, maxHolders)
  if maxHolders < holders.lowest then holders.lowest, holders.withLowest = maxHolders, 0 end
  if maxHolders == holders.lowest then holders.withLowest = holders.withLowest + 1 end
  holders.count = holders.count + 1
end

local function remove(queue, claims)
  local leases = {}
  for i = 1, #claims do leases[i] = '~' .. claims[i] end
  redis.call('ZREM', queue, unpack(leases))
  redis.call('ZREM', queue, unpack(claims))
end

-- Returns the beginning of the names of all keys and channels of the bucket.
local function bucketOf(queue)
  return string.match(queue, '^(.-}:)queue:')
end

local function idOf(claim)
  return string.match(claim, '^%d+:%d+:[^:]*:([^ ]*)')
end

-- Returns the channel of the claim's process, and the id of the claim.
local function addressOf(queue, claim)
  local process, id = string.match(claim, '^%d+:%d+:([^:]*):([^ ]*)')
  return process and bucketOf(queue) .. 'notify:' .. process, id
end

-- The key that says that the claim was evicted. It is no argument, because it seldom exists: while a hash slot moves to
-- another node, Redis refuses a script if some of its keys are missing, and every renewal would fail.
local function evictedKey(queue, claim)
  return bucketOf(queue) .. 'evicted:' .. idOf(claim)
end

-- Names the server that gives the sequences. It changes when a replica is promoted, and when a primary starts again,
-- with its data or without. Takes 2.4 µs, once a script.
local replid
local function epoch()
  replid = replid or string.match(redis.call('INFO', 'replication'), 'master_replid:(%w+)') or ''
  return replid
end

local function publish(channel, message)
  redis.call(CLUSTER and 'SPUBLISH' or 'PUBLISH', channel, message)
end

-- Whether no process subscribes to the channel. Asked before messages are sent, because subscribers of a former primary
-- do not count here although they still get its messages.
local unsubscribed = {}
local function isUnsubscribed(channel)
  if unsubscribed[channel] == nil then
    unsubscribed[channel] = not CLUSTER and redis.call('PUBSUB', 'NUMSUB', channel)[2] == 0
  end
  return unsubscribed[channel]
end

-- Adds the claims behind the holders that hold the key, too. The first ones, as many as "kept", held it before. Returns
-- the others. If no process subscribes to the channel of such a claim, that process is gone: the claim is removed, and
-- the next one gets the key.
local function addHolders(queue, holders, kept)
  local granted, chunk, more = {}, 2, true
  while more do
    local from = sizeOf(queue) + holders.count
    local claims, dead = redis.call('ZRANGE', queue, from, from + chunk - 1), {}
    more = #claims == chunk
    for i = 1, #claims do
      local maxHolders = maxHoldersOf(claims[i])
      if not admits(holders, maxHolders) then
        more = false
        break
      end
      local isNew = holders.count >= kept
      local channel = isNew and addressOf(queue, claims[i])
      if isNew and (not channel or isUnsubscribed(channel)) then
        dead[#dead + 1] = claims[i]
      else
        addHolder(holders, maxHolders)
        if isNew then granted[#granted + 1] = claims[i] end
      end
    end
    if #dead > 0 then remove(queue, dead) end
    chunk = 64
  end
  return granted
end

-- The holders of a queue: their number, their lowest maxHolders, and how many have that. "all" is the maxHolders of
-- every claim if they have the same. Otherwise a script counts the holders once, and keeps the count up to date. A
-- queue of one claim is looked at again, because lua/calls.ts changes it without this.
local known = {}
local function holdersOf(queue, size)
  local holders = known[queue]
  if size < 2 or not holders then
    holders = { count = 0, lowest = math.huge, withLowest = 0 }
    local last = redis.call('ZRANGE', queue, -1, -1, 'WITHSCORES')
    if last[2] and math.floor(last[2]) == tonumber(last[2]) then
      holders.all = maxHoldersOf(last[1])
      holders.lowest, holders.count = holders.all, math.min(size, holders.all)
      holders.withLowest = holders.count
    else
      addHolders(queue, holders, math.huge)
    end
    known[queue] = holders
  end
  return holders
end

-- Takes the claims out of the queue, and notifies those that hold the key now, with all they need to know.
local function takeOut(queue, claims)
  local size = sizeOf(queue)
  if size == #claims then
    redis.call('DEL', queue)
    return
  end
  local holders = holdersOf(queue, size)
  -- Counted again if this fails.
  known[queue] = nil
  local kept = holders.count
  for _, claim in ipairs(claims) do
    if redis.call('ZRANK', queue, claim) - size < holders.count then
      kept = kept - 1
      if maxHoldersOf(claim) == holders.lowest then holders.withLowest = holders.withLowest - 1 end
    end
  end
  remove(queue, claims)
  holders.count = kept
  if holders.withLowest == 0 then holders.count, holders.lowest = 0, math.huge end
  local granted = addHolders(queue, holders, kept)
  known[queue] = holders
  for _, claim in ipairs(granted) do
    local channel, id = addressOf(queue, claim)
    publish(channel, string.format('%s %.0f %d %s', id, sequenceOf(queue, claim), leaseOf(claim), epoch()))
  end
end

-- A claim whose lease has ended is no longer in the queue. Called before a queue is read.
local function dropExpired(queue)
  while true do
    local expired = redis.call('ZRANGE', queue, -ms, 0, 'BYSCORE', 'LIMIT', 0, 100)
    if #expired == 0 then return end
    for i = 1, #expired do expired[i] = string.sub(expired[i], 2) end
    takeOut(queue, expired)
  end
end

-- Finds the claim with this id.
local function byId(queue, id)
  local from = sizeOf(queue)
  while true do
    local found = redis.call('ZRANGE', queue, from, from + 99)
    for i = 1, #found do
      if idOf(found[i]) == id then return found[i] end
    end
    if #found < 100 then return nil end
    from = from + 100
  end
end

-- No key outlives the last lease. PEXPIRE is the first write to a sorted set if a script must work on a server that is
-- out of memory: such a server refuses a script whose first write may take memory.
local function expireAfter(queue, left)
  redis.call('PEXPIRE', queue, math.max(left, redis.call('PTTL', queue)))
end

-- Returns the sequence and the claim of a thin lock, and how many ms of its lease are left. MGET ignores a sorted set,
-- where GET would add an error to the statistics of the server.
local function readThin(queue)
  local sequence, claim = string.match(redis.call('MGET', queue)[1] or '', '^(%d+) (%d+:%d+:.*)$')
  if claim then return sequence, claim, math.max(1, redis.call('PTTL', queue)) end
end

-- Turns a thin lock into a sorted set, for a claim that has to wait or to share. The lock stays as it is until that set
-- is complete, because a command may be refused: by the permissions of the user, or while the hash slot moves. DEL
-- comes first for the same reason as PEXPIRE above.
local function fatten(queue)
  local sequence, claim, left = readThin(queue)
  if not claim then return end
  local set = bucketOf(queue) .. 'set'
  redis.call('DEL', set)
  redis.call('ZADD', set, sequence, claim, -(ms + left), '~' .. claim)
  redis.call('PEXPIRE', set, left)
  redis.call('RENAME', set, queue)
end
`;
