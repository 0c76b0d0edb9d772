/**
 * The Lua helpers for a queue that may contain several claims. The script in `calls.lua.ts` defines the helpers only
 * when a call needs them, because defining them takes 10 µs and most locks are thin (see below). A queue is stored in
 * one of two forms.
 *
 * A thin lock is a claim that is alone in its queue. It is stored as the string `<sequence> <claim>`, which expires
 * with the lease.
 *
 * A queue that is not a thin lock is stored as a sorted set with two members for each claim:
 * - `<claim>`, whose score is the sequence of the claim;
 * - `~<claim>`, whose score is the negated expiry time of the lease (server time, in ms). Negative scores always sort
 *   before the sequences, so the two kinds of members never mix. In a queue of n claims, the `<claim>` members start at
 *   rank n.
 *
 * When a claim joins, 0.5 is added to its score if its `maxHolders` differs from that of the previous claim, or if the
 * score of the previous claim already has the extra 0.5. So if the score of the last claim is an integer, all claims
 * have the same `maxHolders`, and the number of holders is known without reading the queue.
 *
 * A claim has the format `<maxHolders>:<lease in ms>:<process>:<id> <description>`:
 * - `maxHolders` is 0 for Infinity;
 * - `process` identifies the notification channel. A reservation has other data in this field, which starts with `!`
 *   (see `reservations.lua.ts`);
 * - `description` is `ClaimRequest.process`, and may be empty.
 *
 * The holders are derived from the order of the queue and never stored. So a withdrawal grants the next claims without
 * another write, and a server that is out of memory can still pass locks on to waiters.
 */
export const QUEUE_LUA = `
local function parseMaxHolders(claim)
  local maxHolders = tonumber(string.match(claim, '^%d+') or 1)
  return maxHolders == 0 and math.huge or maxHolders
end

local function parseLeaseMs(claim)
  return tonumber(string.match(claim, '^%d+:(%d+):') or 0)
end

local function isReservation(claim)
  return string.match(claim, '^1:0:!')
end

local function countClaims(queue)
  local size = redis.call('ZCARD', queue) / 2
  if size > math.floor(size) then error('the queue is damaged: a claim has only one of its two members') end
  return size
end

local function getSequence(queue, claim)
  local score = redis.call('ZSCORE', queue, claim)
  return score and math.floor(score)
end

local function getRemainingMs(queue, claim)
  return -redis.call('ZSCORE', queue, '~' .. claim) - nowMs
end

-- Returns whether a claim with this maxHolders may hold the key together with the current holders. This is the same
-- rule as countHolders in the core. Shared claims (maxHolders is Infinity) share the key only with other shared claims.
local function canAdmit(holders, maxHolders)
  return holders.count < math.min(holders.lowestLimit, maxHolders)
    and (holders.count == 0 or (maxHolders == math.huge) == (holders.lowestLimit == math.huge))
end

-- Updates the summary of the holders (see getHolders) for one more holder.
local function addHolder(holders, maxHolders)
  if maxHolders < holders.lowestLimit then holders.lowestLimit, holders.lowestLimitCount = maxHolders, 0 end
  if maxHolders == holders.lowestLimit then holders.lowestLimitCount = holders.lowestLimitCount + 1 end
  holders.count = holders.count + 1
end

local function removeMembers(queue, claims)
  local leaseMembers = {}
  for i = 1, #claims do leaseMembers[i] = '~' .. claims[i] end
  redis.call('ZREM', queue, unpack(leaseMembers))
  redis.call('ZREM', queue, unpack(claims))
end

-- Returns the prefix of all keys and channels of the bucket that contains the queue.
local function parseBucketPrefix(queue)
  return string.match(queue, '^(.-}:)queue:')
end

local function parseClaimId(claim)
  return string.match(claim, '^%d+:%d+:[^:]*:([^ ]*)')
end

-- Returns the channel of the claim's process, and the id of the claim. Returns nil for a reservation.
local function getChannelAndId(queue, claim)
  local processId, id = string.match(claim, '^%d+:%d+:([^:!]*):([^ ]*)')
  return processId and parseBucketPrefix(queue) .. 'notify:' .. processId, id
end

-- Returns the name of the key that marks a claim as evicted. That key is not passed in KEYS, because it rarely exists.
-- While a hash slot migrates, Redis rejects a script if some of its KEYS are missing, so every renewal would fail.
local function getEvictionKey(queue, claim)
  return parseBucketPrefix(queue) .. 'evicted:' .. parseClaimId(claim)
end

-- Returns the epoch, which identifies the server that issues the sequences. The epoch changes when a replica is
-- promoted and when a primary restarts, with or without its data. Reading the epoch takes 2.4 µs, so the value is
-- cached for this script run. If INFO is forbidden, the epoch never changes. Locks then work, and the backend warns
-- that a claim that waits during a failover keeps its sequence.
local replicationId
local function getEpoch()
  if not replicationId then
    local isAllowed, info = pcall(redis.call, 'INFO', 'replication')
    replicationId = isAllowed and string.match(info, 'master_replid:(%w+)') or 'unknown'
  end
  return replicationId
end

local function publish(channel, message)
  redis.call(CLUSTER and 'SPUBLISH' or 'PUBLISH', channel, message)
end

-- Makes a claim query the server.
local function notify(queue, claim)
  local channel, id = getChannelAndId(queue, claim)
  if channel then publish(channel, id) end
end

-- Makes the claim that has this number of claims ahead of it query the server, if there is such a claim.
local function notifyWaiter(queue, ahead)
  local rank = countClaims(queue) + ahead
  local waiter = redis.call('ZRANGE', queue, rank, rank)[1]
  if waiter then notify(queue, waiter) end
end

-- Returns whether the channel has no subscriber on this server. Call this function before publishing. A process that is
-- still subscribed on a former primary does not count as a subscriber, although that process may receive the
-- notification through replication. Always returns false in a Cluster, where the subscriber count is not reliable.
local unsubscribedCache = {}
local function isUnsubscribed(channel)
  if unsubscribedCache[channel] == nil then
    unsubscribedCache[channel] = not CLUSTER and redis.call('PUBSUB', 'NUMSUB', channel)[2] == 0
  end
  return unsubscribedCache[channel]
end

-- Extends "holders" with the next claims in the queue, and stops at the first claim that may not share the key. The
-- first existingCount claims of the queue already held the key. Returns the claims that are newly granted. If the
-- channel of a newly granted claim has no subscriber, the claim's process is considered dead: the claim is removed, and
-- the next claim gets the key.
local function admitHolders(queue, holders, existingCount)
  local granted, pageSize, hasMore = {}, 2, true
  while hasMore do
    local from = countClaims(queue) + holders.count
    local claims, deadClaims = redis.call('ZRANGE', queue, from, from + pageSize - 1), {}
    hasMore = #claims == pageSize
    for i = 1, #claims do
      local maxHolders = parseMaxHolders(claims[i])
      if not canAdmit(holders, maxHolders) then
        hasMore = false
        break
      end
      local isNew = holders.count >= existingCount
      local channel = isNew and getChannelAndId(queue, claims[i])
      if isNew and (not channel or isUnsubscribed(channel)) and not isReservation(claims[i]) then
        deadClaims[#deadClaims + 1] = claims[i]
      else
        addHolder(holders, maxHolders)
        if isNew then granted[#granted + 1] = claims[i] end
      end
    end
    if #deadClaims > 0 then removeMembers(queue, deadClaims) end
    pageSize = 64
  end
  return granted
end

-- Returns a summary of the holders of a queue:
-- - count: the number of holders
-- - lowestLimit: the lowest maxHolders among them
-- - lowestLimitCount: how many holders have that maxHolders
-- - commonLimit: the maxHolders of all claims in the queue if it is the same for all, otherwise nil
-- The summary is cached for this script run, and updated when the queue changes. It is always recomputed for fewer than
-- two claims, because the fast path in calls.lua.ts changes such a queue without updating the cache.
local holdersCache = {}
local function getHolders(queue, size)
  local holders = holdersCache[queue]
  if size < 2 or not holders then
    holders = { count = 0, lowestLimit = math.huge, lowestLimitCount = 0 }
    local lastEntry = redis.call('ZRANGE', queue, -1, -1, 'WITHSCORES')
    if lastEntry[2] and math.floor(lastEntry[2]) == tonumber(lastEntry[2]) then
      holders.commonLimit = parseMaxHolders(lastEntry[1])
      holders.lowestLimit, holders.count = holders.commonLimit, math.min(size, holders.commonLimit)
      holders.lowestLimitCount = holders.count
    else
      admitHolders(queue, holders, math.huge)
    end
    holdersCache[queue] = holders
  end
  return holders
end

-- Removes the given claims from the queue, and notifies the waiters that become holders. The notification contains the
-- whole grant, so those claims need no further request.
local function removeAndGrant(queue, claims)
  local size = countClaims(queue)
  if size == #claims then
    redis.call('DEL', queue)
    return
  end
  local holders = getHolders(queue, size)
  -- Clear the cache entry during the update, so that an error does not leave a wrong summary behind.
  holdersCache[queue] = nil
  local existingCount = holders.count
  for _, claim in ipairs(claims) do
    if redis.call('ZRANK', queue, claim) - size < holders.count then
      existingCount = existingCount - 1
      if parseMaxHolders(claim) == holders.lowestLimit then holders.lowestLimitCount = holders.lowestLimitCount - 1 end
    end
  end
  removeMembers(queue, claims)
  holders.count = existingCount
  if holders.lowestLimitCount == 0 then holders.count, holders.lowestLimit = 0, math.huge end
  local granted = admitHolders(queue, holders, existingCount)
  holdersCache[queue] = holders
  for _, claim in ipairs(granted) do
    local channel, id = getChannelAndId(queue, claim)
    if channel then
      publish(channel, string.format('%s %.0f %d %s', id, getSequence(queue, claim), parseLeaseMs(claim), getEpoch()))
    else
      -- A reservation holds the key again after a run. The first waiter has to learn when that reservation expires.
      notifyWaiter(queue, 1)
    end
  end
end

-- Removes the claims whose leases have expired. Called before a queue is read.
local function removeExpired(queue)
  while true do
    local expired = redis.call('ZRANGEBYSCORE', queue, -nowMs, 0, 'LIMIT', 0, 100)
    if #expired == 0 then return end
    for i = 1, #expired do expired[i] = string.sub(expired[i], 2) end
    removeAndGrant(queue, expired)
  end
end

-- Returns the claim with this id, or nil. Scans the queue in pages of 100 claims.
local function findById(queue, id)
  local from = countClaims(queue)
  while true do
    local page = redis.call('ZRANGE', queue, from, from + 99)
    for i = 1, #page do
      if parseClaimId(page[i]) == id then return page[i] end
    end
    if #page < 100 then return nil end
    from = from + 100
  end
end

-- Extends the TTL of the queue to at least remainingMs, so that the queue expires with its last lease. Use this
-- function before a ZADD that must succeed on a server that is out of memory. Such a server rejects a script only if
-- the script's first write is a command that can allocate memory, and PEXPIRE allocates none.
local function extendQueueTtl(queue, remainingMs)
  redis.call('PEXPIRE', queue, math.max(remainingMs, redis.call('PTTL', queue)))
end

-- Sets the TTL of the queue to the end of its last lease, which may be sooner than before. Without this, the claims of
-- dead processes would stay for as long as a removed reservation would have lasted.
local function resetQueueTtl(queue)
  local score = redis.call('ZRANGE', queue, 0, 0, 'WITHSCORES')[2]
  if score then redis.call('PEXPIRE', queue, -score - nowMs) end
end

-- Returns the sequence, the claim and the remaining lease in ms of a thin lock, or nothing if the queue is not a thin
-- lock. Uses MGET because it returns nil for a sorted set. GET would fail, and add an error to the statistics of the
-- server.
local function readThinLock(queue)
  local sequence, claim = string.match(redis.call('MGET', queue)[1] or '', '^(%d+) (%d+:%d+:.*)$')
  if claim then return sequence, claim, math.max(1, redis.call('PTTL', queue)) end
end

-- Converts a thin lock into a sorted set, so that another claim can wait for the key or share it. The set is built
-- under a temporary key and then renamed. That keeps the lock intact if a command is rejected, because of ACL
-- permissions or a migrating hash slot. DEL is the first write so that the conversion works on a server that is out of
-- memory (see extendQueueTtl).
local function convertThinLock(queue)
  local sequence, claim, remainingMs = readThinLock(queue)
  if not claim then return end
  local tempKey = parseBucketPrefix(queue) .. 'set'
  redis.call('DEL', tempKey)
  redis.call('ZADD', tempKey, sequence, claim, -(nowMs + remainingMs), '~' .. claim)
  redis.call('PEXPIRE', tempKey, remainingMs)
  redis.call('RENAME', tempKey, queue)
end
`;
