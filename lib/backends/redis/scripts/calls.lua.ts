import { createHash } from 'node:crypto';
import { QUEUE } from './queue.lua.js';
import { REPORTS } from './reports.lua.js';

/**
 * Makes the calls of several claims of one bucket, in order, each as if it were alone.
 *
 * ```text
 * KEYS[i]      queue of the i-th call, or the key of the reports
 * KEYS[#KEYS]  the last sequence that was given in this bucket; only if a call may join
 * ARGV[1]      server time in µs after which no claim may join, because its client no longer waits for it; or 0
 * ARGV[2]      the verbs of all calls, one letter each
 * ARGV[i+2]    what the i-th call is about. `lua/queue.ts` describes a claim; its name is all before the owner
 *
 * VERB         ABOUT                       WHAT IT DOES
 * j  join      <claim>                     joins the queue unless the claim is in it, and restarts its lease
 * t  try       <claim>                     the same, but a claim that does not hold the key leaves the queue
 * J  rejoin    <sequence>@<epoch> <claim>  as join, for a claim that has asked before. It names the sequence with which
 *                                          it was told to wait, or 0, and the epoch of that. Without an epoch, it gives
 *                                          that sequence up and gets a new one. An evicted claim does not join again
 * T  retry     <sequence>@<epoch> <claim>  as try, for a claim that has asked before
 * r  renew     <ms> <sequence> <name>      lets the lease end in so many ms. Removes a claim with another sequence
 * w  withdraw  <sequence> <name>           takes the claim out of the queue, and grants the claims that hold the key
 *                                          now. The sequence may be out of date, or 0
 * e  evict     <id>                        the same, whatever the process of the claim does, and notifies that process
 * i  inspect                               returns the queue, front first
 * p  publish   <id> <report>               keeps the report of a process for a while, or deletes it if it is empty
 * s  reports                               returns the reports of all processes
 *
 * Reply: { server time in µs, or 0 if no call needed it, and the answer to each call }
 *
 * VERB     ANSWER                                              MEANING
 * j t J T  sequence                                            it holds the key
 *          { 'waiting', sequence, ahead, left, lease, epoch }  left: ms until the first lease of a holder ends
 *                                                              lease: the duration of that lease
 *          { 'refused', ahead }                                it is not in the queue
 *          { 'late' }                                          it came after the time in ARGV[1]
 *          { 'outdated' }                                      its sequence is of another epoch, and the client has to
 *                                                              give it up
 *          { 'unsubscribed' }                                  its process does not subscribe to its channel
 *          { 'evicted' }
 * r        1 | 0 | { 'evicted' }                               0: it was no longer in the queue
 * w e      1 | 0                                               0: it was no longer in the queue
 * i        { number of holders, claim, sequence, left, … }     left: ms until the lease of this claim ends
 * p        1
 * s        { key, age, report, … }                             key: that of the reports of its prefix; age: in ms
 * any      { 'failed', reason }                                not known: an error of this call alone, for example
 *                                                              because its queue is damaged
 * ```
 */
const CALLS = `
local notAfter, verbs, last = tonumber(ARGV[1]), ARGV[2], KEYS[#KEYS]

-- In µs, and in ms. Read when a call first needs it. A thin lock is renewed and released without it.
local time, ms = 0, 0
local function readClock()
  if time > 0 then return end
  local now = redis.call('TIME')
  time = now[1] * 1000000 + now[2]
  ms = math.floor(time / 1000)
end

-- A sequence is the server's time, unless its clock was set back. So sequences rise even if the last one is lost, as in
-- a failover. The first call that joins reserves one for each call of this script, and one for all thin locks. That
-- saves a write for each.
local given
local function nextSequence()
  if given then
    given = given + 1
  else
    local more = #verbs
    local before = tonumber(redis.call('SET', last, time + more, 'GET') or 0)
    if before >= time then redis.call('SET', last, before + 1 + more) end
    given = math.max(time, before + 1)
  end
  return given
end

-- Makes the function that answers a call on a queue that may have other claims. Its "lock" is the string of the queue:
-- false if it has none, nil if that is not known.
local function amongOthers()
  readClock()
  ${QUEUE}
  local function wasEvicted(queue, claim)
    return redis.call('GET', evictedKey(queue, claim))
  end

  -- How much is left of the lease that ends first among the holders, and that lease: its holder may be dead. Looks at
  -- the first 16 at most, because the more there are, the sooner another one makes room. If the clock was set back, the
  -- end of a lease may be much too far away, and a dead holder would block the queue until then. So it is shortened to
  -- a whole lease from now, unless it is an exact one, which a renewal may have made longer.
  local function nextEnd(queue, holders)
    local size = sizeOf(queue)
    local soonest, itsLease = math.huge, 0
    for _, claim in ipairs(redis.call('ZRANGE', queue, size, size + math.min(holders.count, 16) - 1)) do
      local lease = leaseOf(claim)
      local left = -redis.call('ZSCORE', queue, '~' .. claim) - ms
      local isExact = string.match(claim, '^%d+:%d+::')
      if left > 2 * lease and not isExact then
        expireAfter(queue, lease)
        redis.call('ZADD', queue, -(ms + lease), '~' .. claim)
        left = lease
      end
      if left < soonest then soonest, itsLease = left, isExact and math.max(lease, left) or lease end
    end
    return soonest, itsLease
  end

  local function join(queue, verb, claim)
    local enqueue, hasAsked = verb == 'j' or verb == 'J', verb == 'J' or verb == 'T'
    local waitedWith, waitedIn
    if hasAsked then waitedWith, waitedIn, claim = string.match(claim, '^(%d+)@(%w*) (.*)$') end
    if notAfter > 0 and time > notAfter then return { 'late' } end
    dropExpired(queue)
    local size = sizeOf(queue)
    local sequence = sequenceOf(queue, claim)
    if hasAsked and not sequence and wasEvicted(queue, claim) then return { 'evicted' } end
    -- After a failover this server may have an old copy of the queue, which lacks grants that were made since. With its
    -- old sequence the claim could be granted after one with a larger sequence, and its fencing token would be refused.
    -- So it gets a new sequence. But first its client has to give the old one up: this call may be a late copy, and the
    -- claim may hold the key already.
    if hasAsked and sequence and sequence <= tonumber(waitedWith) and waitedIn ~= epoch() then
      if waitedIn ~= '' then return { 'outdated' } end
      takeOut(queue, { claim })
      size, sequence = sizeOf(queue), nil
    end
    local rank = sequence and redis.call('ZRANK', queue, claim) - size or size
    local holders = holdersOf(queue, size)
    local held = sequence and rank < holders.count
    local maxHolders = maxHoldersOf(claim)
    if not sequence then held = rank == holders.count and admits(holders, maxHolders) end

    if not held and not enqueue then
      if sequence then takeOut(queue, { claim }) end
      -- Corrects the lease of a dead holder after the clock was set back.
      nextEnd(queue, holders)
      return { 'refused', rank }
    end

    -- It could not be notified, and would be taken for dead.
    if not held and isUnsubscribed(addressOf(queue, claim)) then
      return { 'unsubscribed' }
    end

    -- A waiting claim asks about once in a lease, and stays in the queue for half a lease longer.
    local lease = leaseOf(claim)
    if not held then lease = math.floor(lease * 1.6) end
    if sequence then
      expireAfter(queue, lease)
    else
      sequence = nextSequence()
      size = size + 1
      if size > 1 and maxHolders ~= holders.all then holders.all = nil end
      redis.call('ZADD', queue, (size == 1 or holders.all) and sequence or sequence + 0.5, claim)
      if held then addHolder(holders, maxHolders) end
    end
    redis.call('ZADD', queue, -(ms + lease), '~' .. claim)
    expireAfter(queue, lease)
    if held then return sequence end
    local left, itsLease = nextEnd(queue, holders)
    return { 'waiting', sequence, rank, left, itsLease, epoch() }
  end

  -- Returns the claim with its owner. After a failover, the queue may have it with another sequence.
  local function find(queue, sequence, name)
    local claim = redis.call('ZRANGE', queue, sequence, sequence + 0.5, 'BYSCORE', 'LIMIT', 0, 1)[1]
    if claim and string.find(claim, name, 1, true) == 1 then return claim end
    return byId(queue, idOf(name))
  end

  local function renew(queue, call)
    local lease, expected, name = string.match(call, '^(%d+) (%d+) (.*)$')
    lease = tonumber(lease)
    local claim = find(queue, expected, name)
    local ends = -(claim and redis.call('ZSCORE', queue, '~' .. claim) or 0)
    local sequence = ends > ms and sequenceOf(queue, claim)
    if not sequence then return wasEvicted(queue, name) and { 'evicted' } or 0 end
    -- After a failover, an old copy of the queue may have the claim where it waited before, and another claim as the
    -- holder.
    if sequence ~= tonumber(expected) then
      takeOut(queue, { claim })
      return 0
    end
    -- An old copy may also have a claim in front that has left since; or that claim is alive and renews here, too. Time
    -- decides: the lease of a claim that has left ends first.
    local size = sizeOf(queue)
    local waiting = size > 1 and size + holdersOf(queue, size).count
    if waiting and redis.call('ZRANK', queue, claim) >= waiting then
      return { 'failed', 'the server does not know yet that the claim was granted' }
    end
    expireAfter(queue, lease)
    redis.call('ZADD', queue, -(ms + lease), '~' .. claim)
    -- The process of the claim ends, and keeps the key for a known time. The first claim that waits asks again, and
    -- learns when to come back.
    local first = waiting and lease < leaseOf(claim) and redis.call('ZRANGE', queue, waiting, waiting)[1]
    if first then
      local channel, id = addressOf(queue, first)
      publish(channel, id)
    end
    return 1
  end

  local function withdraw(queue, call)
    local sequence, name = string.match(call, '^(%d+) (.*)$')
    dropExpired(queue)
    local claim = find(queue, sequence, name)
    if claim then
      takeOut(queue, { claim })
      return 1
    end
    -- No later call will ask whether it was evicted. Deletes only what exists, because after any write a server that is
    -- out of memory lets the next calls of this script join.
    if wasEvicted(queue, name) then redis.call('DEL', evictedKey(queue, name)) end
    return 0
  end

  -- The eviction is remembered for as long as the lease would have lasted, so that the claim does not join again.
  local function evict(queue, id)
    dropExpired(queue)
    local claim = byId(queue, id)
    if not claim then return 0 end
    local left = math.max(1, -redis.call('ZSCORE', queue, '~' .. claim) - ms)
    expireAfter(queue, left)
    redis.call('SET', evictedKey(queue, claim), 1)
    redis.call('PEXPIRE', evictedKey(queue, claim), left)
    takeOut(queue, { claim })
    publish(addressOf(queue, claim))
    return 1
  end

  -- A report writes nothing, so it leaves thin locks and expired claims as they are.
  local function inspect(queue)
    local sequence, claim, left = readThin(queue)
    if claim then return { 1, claim, sequence, left } end
    local size = sizeOf(queue)
    local entries = redis.call('ZRANGE', queue, size, -1, 'WITHSCORES')
    local report, holders, held = { 0 }, { count = 0, lowest = math.huge, withLowest = 0 }, true
    for i = 1, #entries, 2 do
      left = -(redis.call('ZSCORE', queue, '~' .. entries[i]) or 0) - ms
      if left > 0 then
        local own = maxHoldersOf(entries[i])
        held = held and admits(holders, own)
        if held then addHolder(holders, own) end
        report[#report + 1] = entries[i]
        report[#report + 1] = string.format('%.0f', math.floor(entries[i + 1]))
        report[#report + 1] = left
      end
    end
    report[1] = holders.count
    return report
  end

  ${REPORTS}
  local function answer(queue, verb, call, lock)
    if verb == 'i' then return inspect(queue) end
    if verb == 'p' then return store(queue, call) end
    if verb == 's' then return readReports(queue) end
    if lock ~= false then fatten(queue) end
    if verb == 'r' then return renew(queue, call) end
    if verb == 'w' then return withdraw(queue, call) end
    if verb == 'e' then return evict(queue, call) end
    return join(queue, verb, call)
  end
  return answer
end

-- Answers a call with one or two commands if the lock is thin or the queue is empty, as most are. Otherwise returns nil
-- and the string of the queue: false if it has none, nil if that is not known. All thin locks of a script get the same
-- sequence: each has another queue, or follows one that left before its process had an answer.
local sequence, prefix
local function answerThin(queue, verb, call)
  local lock
  if verb == 'w' then
    lock = redis.call('MGET', queue)[1]
    if lock and string.find(lock, call, 1, true) == 1 then return redis.call('DEL', queue) end
  elseif verb == 'r' then
    lock = redis.call('MGET', queue)[1]
    local lease, claim = string.match(call, '^(%d+) (.*)$')
    if lock and string.find(lock, claim, 1, true) == 1 then return redis.call('PEXPIRE', queue, lease) end
  -- A try that is refused takes no sequence, because a server that is out of memory would not store that.
  elseif verb == 'j' or verb == 't' and redis.call('PTTL', queue) == -2 then
    readClock()
    if notAfter == 0 or time <= notAfter then
      sequence = sequence or nextSequence()
      prefix = prefix or string.format('%.0f ', sequence)
      if redis.call('SET', queue, prefix .. call, 'NX', 'PX', string.match(call, '^%d+:(%d+)')) then return sequence end
    end
  end
  return nil, lock
end

-- The same for a Cluster, which has no thin locks: while a hash slot moves, Redis creates no key, so a string could not
-- become a queue. There, a claim that is alone has a sorted set from the start.
local function answerAlone(queue, verb, call)
  if verb == 'w' then
    local members = redis.call('ZRANGE', queue, 0, 2)
    local isAlone = #members == 2 and string.find(members[2], string.match(call, ' (.*)$'), 1, true) == 1
    if isAlone then return redis.call('DEL', queue) end
  elseif (verb == 'j' or verb == 't') and redis.call('ZCARD', queue) == 0 then
    readClock()
    if notAfter == 0 or time <= notAfter then
      local own, lease = nextSequence(), string.match(call, '^%d+:(%d+)')
      redis.call('ZADD', queue, own, call, -(ms + lease), '~' .. call)
      redis.call('PEXPIRE', queue, lease)
      return own
    end
  end
  return nil, false
end

local answerFast, answerAmongOthers = CLUSTER and answerAlone or answerThin, nil
local function answer(queue, verb, call)
  local result, lock = answerFast(queue, verb, call)
  if result then return result end
  answerAmongOthers = answerAmongOthers or amongOthers()
  return answerAmongOthers(queue, verb, call, lock)
end

local reply = { 0 }
for i = 1, #verbs do
  local done, result = pcall(answer, KEYS[i], string.sub(verbs, i, i), ARGV[i + 2])
  if not done then
    local reason = type(result) == 'table' and result.err or result
    -- A demoted primary. Only an error of the whole command makes ioredis look for the new one.
    if string.match(reason, 'READONLY') then return redis.error_reply(reason) end
    result = { 'failed', reason }
  end
  reply[i + 1] = result
end
reply[1] = time
return reply
`;

export interface Script {
  readonly text: string;
  /** SHA-1 of the text, by which the server finds a script that was sent before. */
  readonly digest: string;
}

/** Returns the script as it is sent, without comments. */
export function loadScript({ cluster }: { readonly cluster: boolean }): Script {
  const text = `local CLUSTER = ${cluster}\n${CALLS}`.replace(/^\s*--.*\n/gm, '');
  return { text, digest: createHash('sha1').update(text).digest('hex') };
}
