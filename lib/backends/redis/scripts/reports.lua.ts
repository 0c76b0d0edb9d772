import { REPORT_LIFETIME_MS } from '../../../core/lock-backend.interface.js';

/**
 * The functions that `lua/calls.ts` needs for the reports of processes. Each report is a key that expires. A sorted set
 * lists their ids, with the time at which each was written, in ms of the server's clock.
 */
export const REPORTS = `
local function store(reports, call)
  local id, text = string.match(call, '^([^ ]*) (.*)$')
  local lifetime = ${REPORT_LIFETIME_MS}
  if text == '' then
    redis.call('DEL', reports .. ':' .. id)
    redis.call('ZREM', reports, id)
    return 1
  end
  redis.call('SET', reports .. ':' .. id, text)
  redis.call('PEXPIRE', reports .. ':' .. id, lifetime)
  redis.call('ZADD', reports, ms, id)
  redis.call('PEXPIRE', reports, lifetime)
  -- A process that crashed has left its id.
  local oldest = redis.call('ZRANGE', reports, 0, 0, 'WITHSCORES')
  if ms - tonumber(oldest[2]) > lifetime then redis.call('ZREM', reports, oldest[1]) end
  return 1
end

-- Also returns the reports of other prefixes on the server, because their processes do not exclude those of this one.
-- Each process subscribes to a channel below its prefix.
local function readReports(own)
  local found, seen = {}, {}
  local function add(reports)
    if seen[reports] then return end
    seen[reports] = true
    local ids = redis.call('ZRANGE', reports, 0, -1, 'WITHSCORES')
    for i = 1, #ids, 2 do
      local text = redis.call('GET', reports .. ':' .. ids[i])
      if text then
        found[#found + 1] = reports
        found[#found + 1] = math.max(0, ms - tonumber(ids[i + 1]))
        found[#found + 1] = text
      end
    end
  end
  add(own)
  if CLUSTER then return found end
  for _, channel in ipairs(redis.call('PUBSUB', 'CHANNELS', '*:{0}:notify:*')) do
    local bucket = string.match(channel, '^(.-:{0}:)notify:')
    -- The user may have no right to read another prefix.
    if bucket then pcall(add, bucket .. 'reports') end
  end
  return found
end
`;
