import { REPORT_LIFETIME_MS } from '../../../core/lock-backend.interface.js';

/**
 * The Lua functions that write and read process reports, for the script in `calls.lua.ts`. Each report is stored in its
 * own key, which expires. The index is a sorted set of the report ids. The score of an id is the time at which its
 * report was last written, in ms of the server's clock.
 */
export const REPORTS_LUA = `
local function writeReport(indexKey, payload)
  local id, text = string.match(payload, '^([^ ]*) (.*)$')
  local lifetimeMs = ${REPORT_LIFETIME_MS}
  if text == '' then
    redis.call('DEL', indexKey .. ':' .. id)
    redis.call('ZREM', indexKey, id)
    return 1
  end
  redis.call('SET', indexKey .. ':' .. id, text)
  redis.call('PEXPIRE', indexKey .. ':' .. id, lifetimeMs)
  redis.call('ZADD', indexKey, nowMs, id)
  redis.call('PEXPIRE', indexKey, lifetimeMs)
  -- Remove the oldest id from the index if its report has expired, because a crashed process leaves its id behind.
  local oldest = redis.call('ZRANGE', indexKey, 0, 0, 'WITHSCORES')
  if nowMs - tonumber(oldest[2]) > lifetimeMs then redis.call('ZREM', indexKey, oldest[1]) end
  return 1
end

-- Returns the reports of this prefix and, except in a Cluster, those of other prefixes on the server. Diagnostics need
-- the reports of other prefixes, because processes with different prefixes do not exclude each other. The other
-- prefixes are found through the notification channels, whose names start with the prefix.
local function readReports(ownIndexKey)
  local reply, visitedIndexes = {}, {}
  local function addReports(indexKey)
    if visitedIndexes[indexKey] then return end
    visitedIndexes[indexKey] = true
    local ids = redis.call('ZRANGE', indexKey, 0, -1, 'WITHSCORES')
    for i = 1, #ids, 2 do
      local text = redis.call('GET', indexKey .. ':' .. ids[i])
      if text then
        reply[#reply + 1] = indexKey
        reply[#reply + 1] = math.max(0, nowMs - tonumber(ids[i + 1]))
        reply[#reply + 1] = text
      end
    end
  end
  addReports(ownIndexKey)
  if CLUSTER then return reply end
  for _, channel in ipairs(redis.call('PUBSUB', 'CHANNELS', '*:{0}:notify:*')) do
    local bucketPrefix = string.match(channel, '^(.-:{0}:)notify:')
    -- Ignore errors, because the ACL user might lack the permission to read the keys of another prefix.
    if bucketPrefix then pcall(addReports, bucketPrefix .. 'reports') end
  end
  return reply
end
`;
