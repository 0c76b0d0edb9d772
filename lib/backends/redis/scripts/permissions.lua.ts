/**
 * The Lua script that tries each command that `calls.lua.ts` needs, and leaves nothing behind. Most of them run only
 * when two processes want the same key, so a missing permission would otherwise show only in production. It also
 * reads a key that is not in KEYS, as `calls.lua.ts` does with the markers of evicted claims.
 *
 * ```text
 * KEYS[1]  a key in the bucket that is used for nothing else
 * ARGV[1]  a channel in the bucket that has no subscriber
 * ARGV[2]  'cluster' or 'standalone'
 *
 * The script returns { { command as named in an ACL rule, error }, … } for the commands that failed.
 * ```
 */
export const PERMISSIONS_LUA = `
local key, channel, failures = KEYS[1], ARGV[1], {}
local function try(command, ...)
  local reply = redis.pcall(command, ...)
  if type(reply) == 'table' and reply.err then failures[#failures + 1] = { command, reply.err } end
end
try('time')
try('zadd', key, 'XX', 0, 'member')
try('zcard', key)
try('zrange', key, 0, 0)
try('zrangebyscore', key, 0, 0)
try('zrank', key, 'member')
try('zscore', key, 'member')
try('zrem', key, 'member')
try('get', key)
try('get', key .. ':undeclared')
try('mget', key)
try('pttl', key)
try('getset', key, 1)
try('pexpire', key, 1)
try('set', key, 1, 'PX', 1)
if ARGV[2] == 'cluster' then
  try('spublish', channel, '')
else
  try('publish', channel, '')
  try('pubsub', 'NUMSUB', channel)
  try('rename', key, key)
end
try('del', key)
return failures
`;
