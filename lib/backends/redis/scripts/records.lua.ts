/**
 * The Lua functions that read, write and list records, for the script in `calls.lua.ts`.
 *
 * ```text
 * KEY                              TYPE        CONTENTS
 * <bucket>records:<group>/<rest>   string      `<version> <server time of the write in µs> <value>`, with a TTL
 * <bucket>records:<group>          sorted set  the index: `/<rest>` of each record, with its expiry time as the score
 *
 * VERB                 KEY     PAYLOAD                               REPLY
 * g  getRecord         record                                        { version, age in ms, value }, or { } if missing
 * p  putRecord         record  <expected version> <version> <TTL in  1, or the reply of getRecord if the record does
 *                              ms> <value>                           not have the expected version
 * n  listRecordNames   index   the start of `/<rest>`                { `/<rest>`, … }, including some that have expired
 * o  listOtherRecords  index   the start of `/<rest>`                { { bucket, `/<rest>`, reply of getRecord }, … }
 * ```
 *
 * For putRecord, an empty expected version means that the record must be missing, and a TTL of 0 deletes the record.
 */
export const RECORDS_LUA = `
local function getRecord(key)
  local stored = redis.call('GET', key)
  if not stored then return {} end
  local version, writtenAtMicros, value = string.match(stored, '^([^ ]+) (%d+) (.*)$')
  if not version then error('the record is damaged: it has no version') end
  return { version, math.max(0, math.floor((nowMicros - writtenAtMicros) / 1000)), value }
end

-- Removes up to two expired names, which is more than a write adds, and lets the index expire with its last record.
local function cleanUpIndex(indexKey)
  local expired = redis.call('ZRANGEBYSCORE', indexKey, 0, nowMs - 1, 'LIMIT', 0, 2)
  if #expired > 0 then redis.call('ZREM', indexKey, unpack(expired)) end
  local latestExpiry = redis.call('ZRANGE', indexKey, -1, -1, 'WITHSCORES')[2]
  if latestExpiry then redis.call('PEXPIRE', indexKey, latestExpiry - nowMs + 1) end
end

local function putRecord(key, payload)
  local expectedVersion, version, ttlMs, value = string.match(payload, '^([^ ]*) ([^ ]+) (%d+) (.*)$')
  local current = getRecord(key)
  if (current[1] or '') ~= expectedVersion then return current end
  local indexKey, member = string.match(key, '^(.-}:records:%w+)(.*)$')
  -- Change the index first. While a hash slot migrates, the index may be on another node, and this call then fails
  -- before it has changed the record.
  if ttlMs ~= '0' then
    redis.call('ZADD', indexKey, nowMs + ttlMs, member)
    redis.call('SET', key, string.format('%s %.0f ', version, nowMicros) .. value, 'PX', ttlMs)
  elseif current[1] then
    redis.call('ZREM', indexKey, member)
    redis.call('DEL', key)
  else
    -- Avoid a needless write, after which a server that is out of memory would accept the later writes of this batch.
    return 1
  end
  cleanUpIndex(indexKey)
  return 1
end

local function listRecordNames(indexKey, start)
  local members = {}
  for _, member in ipairs(redis.call('ZRANGE', indexKey, 0, -1)) do
    if string.find(member, start, 1, true) == 1 then members[#members + 1] = member end
  end
  return members
end

-- Returns the records of the other prefixes on the server, except in a Cluster. Diagnostics need them, because
-- processes with different prefixes do not exclude each other. The prefixes are found through the notification
-- channels, whose names start with the prefix. The values are read here and not by later calls, because Redis refuses a
-- whole batch if the ACL user may not read one of its keys.
local function listOtherRecords(ownIndexKey, start)
  if CLUSTER then return {} end
  local ownBucket, indexName = string.match(ownIndexKey, '^(.-}:)(.*)$')
  local reply, visitedBuckets = {}, {}
  visitedBuckets[ownBucket] = true
  local function addRecords(bucket)
    for _, member in ipairs(listRecordNames(bucket .. indexName, start)) do
      reply[#reply + 1] = { bucket, member, getRecord(bucket .. indexName .. member) }
    end
  end
  for _, channel in ipairs(redis.call('PUBSUB', 'CHANNELS', '*:{0}:notify:*')) do
    local bucket = string.match(channel, '^(.-:{0}:)notify:')
    if bucket and not visitedBuckets[bucket] then
      visitedBuckets[bucket] = true
      -- Ignore errors, because the ACL user might lack the permission to read the keys of another prefix.
      pcall(addRecords, bucket)
    end
  end
  return reply
end
`;
