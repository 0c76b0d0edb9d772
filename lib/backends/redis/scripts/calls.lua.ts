import { createHash } from 'node:crypto';
import { QUEUE_LUA } from './queue.lua.js';
import { RECORDS_LUA } from './records.lua.js';
import { RESERVATIONS_LUA } from './reservations.lua.js';

/**
 * The Lua script that does all work on the server. It runs a batch of calls for one bucket, in order. The calls are
 * independent: an error in one call does not affect the others. The script uses only what Redis 6.0 has, such as GETSET
 * and ZRANGEBYSCORE, because some hosted services offer no newer version.
 *
 * ```text
 * KEYS[i]      the queue of the i-th call, or its record (g p), or the index of a group of records (n o)
 * KEYS[#KEYS]  the key with the last sequence issued in this bucket; passed only if the batch has one of j t x J T a u
 * ARGV[1]      the server time in µs after which attempts are rejected, because the client has timed out; or 0
 * ARGV[2]      the verbs of all calls, one letter each
 * ARGV[i+2]    the payload of the i-th call. See queue.lua.ts for <claim>. <name> is a claim without its description
 *
 * VERB            PAYLOAD                     WHAT IT DOES
 * j  join         <claim>                     adds the claim to the queue unless it is there, and restarts its lease
 * t  try          <claim>                     like join, but removes the claim if it does not get the key
 * x  tryAfter     <id> <size> <claim><queue>  like try, with its replies, but refused unless the claim <id> is the thin
 *                                             lock of <queue>. <size> is the length of <claim> in bytes
 * J  rejoin       <sequence>@<epoch> <claim>  like join, for all attempts after the first. <sequence> and <epoch> are
 *                                             those of the last 'waiting' reply, or 0 and empty. With an empty epoch,
 *                                             the claim gives up that sequence and gets a new one. An evicted claim
 *                                             does not join again
 * T  retry        <sequence>@<epoch> <claim>  like try, for all attempts after the first
 * r  renew        <ms> <sequence> <name>      sets the lease to expire in <ms>. Removes the claim if its stored
 *                                             sequence differs from <sequence>
 * w  withdraw     <sequence> <name>           removes the claim, and notifies the waiters that now hold the key.
 *                                             The sequence may be outdated, or 0
 * e  evict        <id>                        like withdraw, for a claim of any process, and notifies that process
 * i  inspect                                  returns the claims of the queue, in order
 * g p n o                                     read, write and list records. records.lua.ts documents these verbs
 * a f c u                                     reservations and their runs. reservations.lua.ts documents these verbs
 *
 * The script returns { server time in µs or 0 if no call read the clock, reply to call 1, reply to call 2, … }
 *
 * VERB     REPLY                                               MEANING
 * j t J T  sequence                                            the claim holds the key
 *          { 'waiting', sequence, ahead, left, lease, epoch }  ahead: the number of claims before this one
 *                                                              left: ms until the earliest expiry of a holder's lease
 *                                                              lease: the duration of that lease in ms
 *          { 'refused', ahead }                                the key is taken, and the claim is not in the queue
 *          { 'late' }                                          the call arrived after the time in ARGV[1]
 *          { 'outdated', sequence }                            the sequence is from another epoch, so the client
 *                                                              must give it up
 *          { 'unsubscribed' }                                  the claim's process is not subscribed to its channel
 *          { 'evicted' }                                       the claim was evicted
 * r w      1 | 0 | { 'evicted' }                               0: the claim was no longer in the queue
 * e        1 | 0                                               0: the claim was no longer in the queue
 * i        { number of holders, claim, sequence, left, … }     left: ms until the lease of this claim expires
 * any      { 'failed', reason }                                this call failed and its outcome is unknown, for
 *                                                              example because its queue is damaged
 * ```
 */
const CALLS_LUA = `
-- A single call for a thin lock does what tryThinFastPath does, before any function is defined and without formatting a
-- number. That saves the server a third of its time. If a condition is not met, the general path begins from the start.
if not CLUSTER and ARGV[2] == 'w' then
  local thinLock = redis.call('MGET', KEYS[1])[1]
  if thinLock and string.find(thinLock, ARGV[3], 1, true) == 1 then return { 0, redis.call('DEL', KEYS[1]) } end
elseif not CLUSTER and ARGV[2] == 'j' then
  local time = redis.call('TIME')
  local digits = time[1] .. string.sub('00000' .. time[2], -6)
  local now = tonumber(digits)
  if now <= tonumber(ARGV[1]) then
    local previous = redis.call('GETSET', KEYS[2], digits)
    if tonumber(previous or 0) >= now then
      redis.call('SET', KEYS[2], previous)
    elseif redis.call('SET', KEYS[1], digits .. ' ' .. ARGV[3], 'NX', 'PX', string.match(ARGV[3], '^%d+:(%d+)')) then
      return { now, now }
    end
  end
end

local notAfter, verbs, lastSequenceKey = tonumber(ARGV[1]), ARGV[2], KEYS[#KEYS]

-- The server time. The clock is read only on demand, because renewing or releasing a thin lock (see queue.lua.ts) does
-- not need the time.
local nowMicros, nowMs = 0, 0
local function readClock()
  if nowMicros > 0 then return end
  local now = redis.call('TIME')
  nowMicros = now[1] * 1000000 + now[2]
  nowMs = math.floor(nowMicros / 1000)
end

-- Issues the next sequence. A sequence is the server time in µs, or the last sequence plus one if the clock was set
-- back. So sequences keep increasing even if the stored last sequence is lost, as in a failover. To save writes, the
-- first use of this function in a script run sets aside a range: one sequence for each call of the batch, and one for
-- all thin locks.
local issuedSequence
local function nextSequence()
  if issuedSequence then
    issuedSequence = issuedSequence + 1
  else
    local rangeSize = #verbs
    local previous = tonumber(redis.call('GETSET', lastSequenceKey, nowMicros + rangeSize) or 0)
    if previous >= nowMicros then redis.call('SET', lastSequenceKey, previous + 1 + rangeSize) end
    issuedSequence = math.max(nowMicros, previous + 1)
  end
  return issuedSequence
end

-- Creates the slow path: the function that handles any call, including calls on a queue with several claims. The slow
-- path has a parameter thinLock, which is the string value of the queue if the fast path has read that value. thinLock
-- is false if the queue is known not to be a string, and nil if the type of the queue is unknown.
local function createSlowPath()
  readClock()
  ${QUEUE_LUA}
  local function wasEvicted(queue, claim)
    return redis.call('GET', getEvictionKey(queue, claim))
  end

  -- Finds the holder whose lease expires first, and returns the remaining time and the duration of that lease. A waiter
  -- can then retry when the lease expires, in case the holder is dead. Checks only the first 16 holders: among 16 or
  -- more holders, one is likely to release soon anyway. Also repairs leases after the server clock was set back. A
  -- lease then seems to expire far in the future, and a dead holder would block the queue until that time. Such a lease
  -- is shortened to one lease duration from now. Exception: a reservation is not shortened, because it has no lease
  -- duration. Its remaining time is returned as the duration.
  local function findEarliestExpiry(queue, holders)
    local size = countClaims(queue)
    local minRemainingMs, holderLeaseMs = math.huge, 0
    for _, claim in ipairs(redis.call('ZRANGE', queue, size, size + math.min(holders.count, 16) - 1)) do
      local leaseMs = parseLeaseMs(claim)
      local remainingMs = getRemainingMs(queue, claim)
      if isReservation(claim) then
        leaseMs = remainingMs
      elseif remainingMs > 2 * leaseMs then
        extendQueueTtl(queue, leaseMs)
        redis.call('ZADD', queue, -(nowMs + leaseMs), '~' .. claim)
        remainingMs = leaseMs
      end
      if remainingMs < minRemainingMs then minRemainingMs, holderLeaseMs = remainingMs, leaseMs end
    end
    return minRemainingMs, holderLeaseMs
  end

  -- Handles an attempt: the verbs j, t, J and T.
  local function join(queue, verb, claim)
    local shouldEnqueue, isRetry = verb == 'j' or verb == 'J', verb == 'J' or verb == 'T'
    local queuedSequence, queuedEpoch
    if isRetry then queuedSequence, queuedEpoch, claim = string.match(claim, '^(%d+)@(%w*) (.*)$') end
    if notAfter > 0 and nowMicros > notAfter then return { 'late' } end
    removeExpired(queue)
    local size = countClaims(queue)
    local sequence = getSequence(queue, claim)
    if isRetry and not sequence and wasEvicted(queue, claim) then return { 'evicted' } end
    -- After a failover, this server may have a stale copy of the queue that lacks the latest grants. With its old
    -- sequence, the claim could be granted after a claim with a larger sequence, and the smaller fencing token would be
    -- rejected. So the claim needs a new sequence. The client must give up the old sequence first, by sending an empty
    -- epoch, because this call may be a delayed duplicate and the claim may already hold the key. The client
    -- may not know the stored sequence, because a run renumbers the waiters, so the reply names that sequence.
    if sequence and queuedEpoch ~= '' then queuedSequence = sequence end
    if isRetry and sequence and sequence <= tonumber(queuedSequence) and queuedEpoch ~= getEpoch() then
      if queuedEpoch ~= '' then return { 'outdated', sequence } end
      removeAndGrant(queue, { claim })
      size, sequence = countClaims(queue), nil
    end
    local rank = sequence and redis.call('ZRANK', queue, claim) - size or size
    local holders = getHolders(queue, size)
    local isHeld = sequence and rank < holders.count
    local maxHolders = parseMaxHolders(claim)
    if not sequence then isHeld = rank == holders.count and canAdmit(holders, maxHolders) end

    if not isHeld and not shouldEnqueue then
      if sequence then removeAndGrant(queue, { claim }) end
      -- findEarliestExpiry is called for its side effect: it shortens the lease of a dead holder after the clock was
      -- set back.
      findEarliestExpiry(queue, holders)
      return { 'refused', rank }
    end

    -- Do not let a claim wait if its process is not subscribed. The claim could not be notified, and would be removed
    -- as dead.
    if not isHeld and isUnsubscribed(getChannelAndId(queue, claim)) then
      return { 'unsubscribed' }
    end

    -- A waiting claim retries after at most 1.1 lease durations. Keep the claim in the queue for 1.6 lease durations,
    -- which leaves a margin.
    local leaseMs = parseLeaseMs(claim)
    if not isHeld then leaseMs = math.floor(leaseMs * 1.6) end
    if sequence then
      extendQueueTtl(queue, leaseMs)
    else
      sequence = nextSequence()
      size = size + 1
      if size > 1 and maxHolders ~= holders.commonLimit then holders.commonLimit = nil end
      redis.call('ZADD', queue, (size == 1 or holders.commonLimit) and sequence or sequence + 0.5, claim)
      if isHeld then addHolder(holders, maxHolders) end
    end
    redis.call('ZADD', queue, -(nowMs + leaseMs), '~' .. claim)
    extendQueueTtl(queue, leaseMs)
    if isHeld then return sequence end
    local remainingMs, holderLeaseMs = findEarliestExpiry(queue, holders)
    return { 'waiting', sequence, rank, remainingMs, holderLeaseMs, getEpoch() }
  end

  -- Returns the stored claim, including its description, or nil. Looks the claim up by its sequence, and falls back to
  -- a scan by id, because after a failover the queue may contain the claim with a different sequence.
  local function findClaim(queue, sequence, name)
    local claim = redis.call('ZRANGEBYSCORE', queue, sequence, sequence + 0.5, 'LIMIT', 0, 1)[1]
    if claim and string.find(claim, name, 1, true) == 1 then return claim end
    return findById(queue, parseClaimId(name))
  end

  local function renew(queue, payload)
    local leaseMs, expectedSequence, name = string.match(payload, '^(%d+) (%d+) (.*)$')
    leaseMs = tonumber(leaseMs)
    local claim = findClaim(queue, expectedSequence, name)
    local expiresAt = -(claim and redis.call('ZSCORE', queue, '~' .. claim) or 0)
    local sequence = expiresAt > nowMs and getSequence(queue, claim)
    if not sequence then return wasEvicted(queue, name) and { 'evicted' } or 0 end
    -- After a failover, a stale copy of the queue may have this claim at an earlier waiting position, and another claim
    -- as the holder. Report this claim as lost.
    if sequence ~= tonumber(expectedSequence) then
      removeAndGrant(queue, { claim })
      return 0
    end
    -- A stale copy may also list this claim as waiting behind another claim. That other claim is either alive, or its
    -- withdrawal was lost in the failover. Fail the renewal, so that the client retries: a leftover entry expires
    -- before this claim does, and is removed here.
    local size = countClaims(queue)
    local firstWaiterRank = size > 1 and size + getHolders(queue, size).count
    if firstWaiterRank and redis.call('ZRANK', queue, claim) >= firstWaiterRank then
      removeExpired(queue)
      return { 'failed', 'the server does not know yet that the claim was granted' }
    end
    extendQueueTtl(queue, leaseMs)
    redis.call('ZADD', queue, -(nowMs + leaseMs), '~' .. claim)
    -- A renewal for less than the claim's lease duration means that the holder is shutting down and keeps the key for a
    -- fixed time. Notify the first waiter, so that it retries and learns the new expiry time.
    if firstWaiterRank and leaseMs < parseLeaseMs(claim) then notifyWaiter(queue, firstWaiterRank - size) end
    return 1
  end

  local function withdraw(queue, payload)
    local sequence, name = string.match(payload, '^(%d+) (.*)$')
    removeExpired(queue)
    local claim = findClaim(queue, sequence, name)
    if claim then
      removeAndGrant(queue, { claim })
      return 1
    end
    -- Delete the eviction marker, because this claim sends no more calls. Check first that the marker exists, to avoid
    -- a needless write. After the first write of a script, even a DEL without effect, a server that is out of memory
    -- stops rejecting writes. The server would then accept the later attempts of this batch.
    if not wasEvicted(queue, name) then return 0 end
    redis.call('DEL', getEvictionKey(queue, name))
    return { 'evicted' }
  end

  -- Evicts a claim. A marker records the eviction for the rest of the lease, so that the claim cannot join again. A
  -- reservation needs no marker, because it belongs to no process.
  local function evict(queue, id)
    removeExpired(queue)
    local claim = findById(queue, id)
    if not claim then return 0 end
    if isReservation(claim) then
      removeAndGrant(queue, { claim })
      resetQueueTtl(queue)
      return 1
    end
    local remainingMs = math.max(1, getRemainingMs(queue, claim))
    extendQueueTtl(queue, remainingMs)
    redis.call('SET', getEvictionKey(queue, claim), 1)
    redis.call('PEXPIRE', getEvictionKey(queue, claim), remainingMs)
    removeAndGrant(queue, { claim })
    notify(queue, claim)
    return 1
  end

  -- Lists the claims of a queue. This call is read-only, so it does not convert a thin lock, and it skips expired
  -- claims instead of removing them.
  local function inspect(queue)
    local sequence, claim, remainingMs = readThinLock(queue)
    if claim then return { 1, claim, sequence, remainingMs } end
    local size = countClaims(queue)
    local entries = redis.call('ZRANGE', queue, size, -1, 'WITHSCORES')
    local result, holders, isHeld = { 0 }, { count = 0, lowestLimit = math.huge, lowestLimitCount = 0 }, true
    for i = 1, #entries, 2 do
      remainingMs = -(redis.call('ZSCORE', queue, '~' .. entries[i]) or 0) - nowMs
      if remainingMs > 0 then
        local maxHolders = parseMaxHolders(entries[i])
        isHeld = isHeld and canAdmit(holders, maxHolders)
        if isHeld then addHolder(holders, maxHolders) end
        result[#result + 1] = entries[i]
        result[#result + 1] = string.format('%.0f', math.floor(entries[i + 1]))
        result[#result + 1] = remainingMs
      end
    end
    result[1] = holders.count
    return result
  end

  -- The functions for reservations are local to this function, so that other calls do not pay for defining them.
  local function runReservationCall(queue, verb, payload)
    ${RESERVATIONS_LUA}
  end

  ${RECORDS_LUA}
  local function dispatch(queue, verb, payload, thinLock)
    if verb == 'i' then return inspect(queue) end
    if verb == 'g' then return getRecord(queue) end
    if verb == 'p' then return putRecord(queue, payload) end
    if verb == 'n' then return listRecordNames(queue, payload) end
    if verb == 'o' then return listOtherRecords(queue, payload) end
    if thinLock ~= false then convertThinLock(queue) end
    if verb == 'r' then return renew(queue, payload) end
    if verb == 'w' then return withdraw(queue, payload) end
    if verb == 'e' then return evict(queue, payload) end
    if verb == 'a' or verb == 'f' or verb == 'c' or verb == 'u' then return runReservationCall(queue, verb, payload) end
    return join(queue, verb, payload)
  end
  return dispatch
end

-- The fast path. Handles a call with one or two commands if the lock is thin or the queue is empty, which is the common
-- case. Otherwise returns nil, and the thinLock argument for the slow path.
-- All thin locks of one script run get the same sequence. That is safe: if two of these locks have the same key, the
-- earlier claim was withdrawn before its process received the grant.
local thinSequence, thinPrefix
local function tryThinFastPath(queue, verb, payload)
  local thinLock
  if verb == 'w' then
    thinLock = redis.call('MGET', queue)[1]
    if thinLock and string.find(thinLock, payload, 1, true) == 1 then return redis.call('DEL', queue) end
  elseif verb == 'r' then
    thinLock = redis.call('MGET', queue)[1]
    local leaseMs, claim = string.match(payload, '^(%d+) (.*)$')
    if thinLock and string.find(thinLock, claim, 1, true) == 1 then return redis.call('PEXPIRE', queue, leaseMs) end
  -- For the verb t (try), check first that the key is free. Issuing a sequence is a write, which would fail on a server
  -- that is out of memory, and a refused try needs no sequence.
  elseif verb == 'j' or verb == 't' and redis.call('PTTL', queue) == -2 then
    readClock()
    if notAfter == 0 or nowMicros <= notAfter then
      thinSequence = thinSequence or nextSequence()
      thinPrefix = thinPrefix or string.format('%.0f ', thinSequence)
      if redis.call('SET', queue, thinPrefix .. payload, 'NX', 'PX', string.match(payload, '^%d+:(%d+)')) then
        return thinSequence
      end
    end
  end
  return nil, thinLock
end

-- Returns the claim of the verb x if it may try its key. The queue of a busy key stays as it is, but a repeated call
-- has to find its own claim there.
local function checkChain(queue, payload)
  local id, size, rest = string.match(payload, '^([^ ]+) (%d+) (.*)$')
  local claim, previousQueue = string.sub(rest, 1, tonumber(size)), string.sub(rest, tonumber(size) + 1, #rest)
  if redis.call('PTTL', queue) == -2 then
    return string.find(redis.call('MGET', previousQueue)[1] or '', ':' .. id .. ' ', 1, true) and claim
  end
  local thinLock = redis.call('MGET', queue)[1]
  if thinLock then return string.find(thinLock, claim, 1, true) and claim end
  return redis.call('ZSCORE', queue, claim) and claim
end

-- A Cluster has no thin locks: Redis creates no keys while a hash slot migrates, so a string could not be converted
-- into a sorted set. Even a single claim is therefore stored in a sorted set.
local runSlowPath
local function runCall(queue, verb, payload)
  if verb == 'x' then verb, payload = 't', checkChain(queue, payload) end
  if not payload then return { 'refused', 0 } end
  local result, thinLock = nil, false
  if not CLUSTER then result, thinLock = tryThinFastPath(queue, verb, payload) end
  if result then return result end
  runSlowPath = runSlowPath or createSlowPath()
  return runSlowPath(queue, verb, payload, thinLock)
end

local reply = { 0 }
for i = 1, #verbs do
  local ok, result = pcall(runCall, KEYS[i], string.sub(verbs, i, i), ARGV[i + 2])
  if not ok then
    local reason = type(result) == 'table' and result.err or result
    -- READONLY means that this primary was demoted. Fail the whole command, because only a failed command makes the
    -- client reconnect to the new primary.
    if string.match(reason, 'READONLY') then return redis.error_reply(reason) end
    result = { 'failed', reason }
  end
  reply[i + 1] = result
end
reply[1] = nowMicros
return reply
`;

/** The Lua script in the form that EVAL and EVALSHA need. */
export interface Script {
  readonly text: string;
  /** The SHA-1 hash of the text, which EVALSHA uses to find the script in the cache of the server. */
  readonly digest: string;
}

/** Builds the script for a standalone server or a Cluster. Comment lines are removed from the text. */
export function loadScript({ cluster }: { readonly cluster: boolean }): Script {
  const text = `local CLUSTER = ${cluster}\n${CALLS_LUA}`.replace(/^\s*--.*\n/gm, '');
  return { text, digest: createHash('sha1').update(text).digest('hex') };
}
