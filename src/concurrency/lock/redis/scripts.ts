import { ENTRIES_MAX } from '../queue.ts'
import { Script } from './script.ts'

/**
 * A lock has one key, in one of two forms.
 *
 * **A single entry** is the string `token mode limit ttl arrived channel holder`, and expires with its lease.
 * An uncontended request therefore costs only a counter update and SET NX. `arrived` is `-` until the first
 * renewal computes it from the remaining time.
 *
 * **A queue** replaces the string when a second request arrives. It is a list of
 * `until token mode limit ttl arrived channel holder` in arrival order, and expires with its longest lease.
 * Times are milliseconds on Redis's clock. The holder's process listens on `channel`, and `holder` has no
 * spaces. New exclusive requests parse only the head of the list, and drop expired entries there. Other
 * requests rewrite the whole queue.
 *
 * If an entry's remaining time exceeds its `ttl`, it was written while the clock was ahead. The next request
 * shortens the remaining time to `ttl`.
 */
const SINGLE_ENTRY_LUA = `
-- GET fails on a queue, which is a list.
local function alone_of(key)
  local text = redis.pcall('GET', key)
  if type(text) ~= 'table' then return text end
end
local function is_of(text, holder)
  return string.sub(text, -#holder - 1) == ' ' .. holder
end
local function clock()
  local t = redis.call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end
-- Returns the only entry with its time of arrival, and the time that it has left.
local function described(key, text, now)
  local left = redis.call('PTTL', key)
  local head, ttl, arrived, tail = string.match(text, '^(%d+ %a+ %d+ (%d+) )(%S+)( .*)$')
  left = math.min(left, tonumber(ttl))
  if arrived == '-' then arrived = string.format('%.0f', now - (tonumber(ttl) - left)) end
  return head .. arrived .. tail, left
end
`
const QUEUE_LUA = `
local function unpack_entry(text)
  local till, token, mode, limit, ttl, arrived, channel, holder =
    string.match(text, '^(%d+) (%d+) (%a+) (%d+) (%d+) (%d+) (%S+) (.*)$')
  return {till = tonumber(till), token = token, mode = mode, limit = tonumber(limit), ttl = tonumber(ttl),
    arrived = arrived, channel = channel, holder = holder}
end
local function pack_entry(e)
  return string.format('%.0f %s %s %d %d %s %s ', e.till, e.token, e.mode, e.limit, e.ttl, e.arrived, e.channel) .. e.holder
end
local function live(key, ttl)
  if redis.call('PTTL', key) < ttl then redis.call('PEXPIRE', key, ttl) end
end
-- Returns the entries that have not expired. Limits the time that each has left to its ttl.
local function read(key, now)
  local queue = {}
  for i, text in ipairs(redis.call('LRANGE', key, 0, -1)) do
    local e = unpack_entry(text)
    if e.till > now + e.ttl then
      e.till = now + e.ttl
      redis.call('LSET', key, i - 1, pack_entry(e))
    end
    if e.till > now then queue[#queue + 1] = e end
  end
  return queue
end
-- Drops expired entries from the head. Returns the first other entry, or nil.
local function head_of(key, now)
  local text = redis.call('LINDEX', key, 0)
  while text do
    local e = unpack_entry(text)
    if e.till > now + e.ttl then return read(key, now)[1] end
    if e.till > now then return e end
    redis.call('LPOP', key)
    text = redis.call('LINDEX', key, 0)
  end
end
local function write(key, queue, now)
  redis.call('DEL', key)
  local last = now
  for _, e in ipairs(queue) do
    redis.call('RPUSH', key, pack_entry(e))
    if e.till > last then last = e.till end
  end
  if #queue > 0 then redis.call('PEXPIRE', key, last - now) end
end
-- The same rule as holdsAt in src/concurrency/lock/queue.ts.
local function holds(queue, i)
  if i > queue[i].limit then return false end
  for k = 1, i - 1 do if queue[k].mode ~= queue[i].mode then return false end end
  return true
end
`

/**
 * Acquires a lock or joins its queue.
 * - KEYS: the lock and the token counter.
 * - ARGV: ` mode limit ttl - channel holder`, the ttl, and `try` if the caller does not want to wait.
 * - Reply: the token if the lock was free. Otherwise {kind, number of earlier entries, token, current time,
 *   earliest expiry of an earlier entry}.
 *
 * All locks share one token counter, so a released lock leaves no key behind. The counter stores the last
 * token and the time at which it was issued. A token is never lower than the current time in microseconds, so
 * tokens keep growing even after Redis has lost writes. If the counter is ahead of the clock, it advances at
 * half the speed of the clock. ../store/statements.ts explains why.
 */
export const ENQUEUE = new Script(
  `local time = redis.call('TIME')
local micros = time[1] * 1000000 + time[2]
local last, drawn = string.match(redis.call('GET', KEYS[2]) or '0', '^(%d+) ?(%d*)$')
local token = micros
if last + 1 > micros then token = last + math.max(1, math.floor((micros - (tonumber(drawn) or micros)) / 2)) end
redis.call('SET', KEYS[2], string.format('%.0f %.0f', token, micros))
if redis.call('SET', KEYS[1], string.format('%.0f', token) .. ARGV[1], 'NX', 'PX', ARGV[2]) then return token end
local number = token
token = string.format('%.0f', token)
${SINGLE_ENTRY_LUA}
${QUEUE_LUA}
local key, ttl, now, waits = KEYS[1], tonumber(ARGV[2]), clock(), ARGV[3] == nil
local mode, limit_text, channel, holder = string.match(ARGV[1], '^ (%a+) (%d+) %d+ %- (%S+) (.*)$')
local limit = tonumber(limit_text)
local function join()
  redis.call('RPUSH', key,
    string.format('%.0f %s %s %d %s %.0f %s ', now + ttl, token, mode, limit, ARGV[2], now, channel) .. holder)
end
local text = alone_of(key)
if text then
  local entry, left = described(key, text, now)
  if not waits and mode == 'exclusive' and not is_of(text, holder) then
    if redis.call('PTTL', key) > left then redis.call('PEXPIRE', key, left) end
    return {'refused'}
  end
  redis.call('DEL', key)
  redis.call('RPUSH', key, string.format('%.0f ', now + left) .. entry)
  redis.call('PEXPIRE', key, left)
end
-- Drivers resend commands after a reconnection, so the holder may already be in the queue.
local function is_new()
  for _, text in ipairs(redis.call('LRANGE', key, 0, -1)) do
    if is_of(text, holder) then return false end
  end
  return true
end
if mode == 'exclusive' and is_new() then
  local head = head_of(key, now)
  if not head then
    join()
    redis.call('PEXPIRE', key, ttl)
    return number
  end
  if not waits then return {'refused'} end
  local ahead = redis.call('LLEN', key)
  if ahead < ${ENTRIES_MAX} then
    join()
    live(key, ttl)
    return {'waiting', ahead, token, now, head.till}
  end
end
local queue = read(key, now)
local mine
for i, e in ipairs(queue) do
  if e.holder == holder then mine = i e.till = now + ttl end
end
if not mine then
  if waits then
    if #queue >= ${ENTRIES_MAX} then return {'full'} end
  else
    if #queue >= limit then return {'refused'} end
    for _, e in ipairs(queue) do if e.mode ~= mode then return {'refused'} end end
  end
  mine = #queue + 1
  queue[mine] = {till = now + ttl, token = token, mode = mode, limit = limit, ttl = ttl,
    arrived = string.format('%.0f', now), channel = channel, holder = holder}
end
write(key, queue, now)
if holds(queue, mine) then return {'held', mine - 1, queue[mine].token, now} end
local first = queue[1].till
for i = 1, mine - 1 do if queue[i].till < first then first = queue[i].till end end
return {'waiting', mine - 1, queue[mine].token, now, first}
`,
  2,
)

/** Renews a holder's entry. KEYS: lock. ARGV: holder, ttl. Returns 1, or 0 if the entry has expired. */
export const RENEW = new Script(
  `${SINGLE_ENTRY_LUA}
local now, ttl = clock(), tonumber(ARGV[2])
local text = alone_of(KEYS[1])
if text == false then return 0 end
if text then
  if not is_of(text, ARGV[1]) then return 0 end
  redis.call('SET', KEYS[1], (described(KEYS[1], text, now)), 'PX', ttl)
  return 1
end
${QUEUE_LUA}
for i, text in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do
  local e = unpack_entry(text)
  if e.holder == ARGV[1] then
    if e.till <= now then return 0 end
    e.till = now + ttl
    redis.call('LSET', KEYS[1], i - 1, pack_entry(e))
    live(KEYS[1], ttl)
    return 1
  end
end
return 0
`,
  1,
)

/**
 * Removes the entries of the given holders, and grants the lock to the next waiters. Each new holder gets the
 * message `now token holder` on its channel. Messages for the caller's own channel are returned in the reply
 * instead.
 * - KEYS: the lock.
 * - ARGV: `channel prefix-of-channels`, followed by the holders.
 * - Reply: the number of removed entries, or {number, messages…}.
 */
export const REMOVE = new Script(
  `-- Handle a single entry first, because defining a Lua function costs as much as running a command.
local key, text = KEYS[1], redis.pcall('GET', KEYS[1])
if type(text) ~= 'table' then
  for i = 2, text and #ARGV or 0 do
    if string.sub(text, -#ARGV[i] - 1) == ' ' .. ARGV[i] then return redis.call('DEL', key) end
  end
  return 0
end
${SINGLE_ENTRY_LUA}
${QUEUE_LUA}
local first = redis.call('LRANGE', key, 0, 1)
-- The only entry has not expired, because the key would have expired with it.
if #first == 1 and #ARGV == 2 and is_of(first[1], ARGV[2]) then return redis.call('DEL', key) end
local channel, channels = string.match(ARGV[1], '^(%S+) (.*)$')
local now, answer = clock(), {0}
local function grant(e)
  e.till = now + e.ttl
  local text = string.format('%.0f %s ', now, e.token) .. e.holder
  if e.channel == channel then answer[#answer + 1] = text
  -- A missing permission for the channel must not interrupt the release. The waiter also polls.
  else redis.pcall('PUBLISH', channels .. e.channel, text) end
end
local head = unpack_entry(first[1])
if #ARGV == 2 and head.mode == 'exclusive' and head.holder == ARGV[2] then
  redis.call('LPOP', key)
  if head.till > now then answer[1] = 1 end
  head = head_of(key, now)
  if not head then return answer end
  if head.mode == 'exclusive' then
    grant(head)
    redis.call('LSET', key, 0, pack_entry(head))
    live(key, head.ttl)
    return answer
  end
  local queue = read(key, now)
  for i, e in ipairs(queue) do if holds(queue, i) then grant(e) end end
  write(key, queue, now)
  return answer
end
local gone = {}
for i = 2, #ARGV do gone[ARGV[i]] = true end
local queue, left, held = read(key, now), {}, {}
for i, e in ipairs(queue) do
  if gone[e.holder] then answer[1] = answer[1] + 1
  else
    left[#left + 1] = e
    held[#left] = holds(queue, i)
  end
end
for i, e in ipairs(left) do if not held[i] and holds(left, i) then grant(e) end end
write(key, left, now)
return answer
`,
  1,
)

/** Reads a lock. KEYS: lock. Returns {now, entries…}, always in the format of queue entries. */
export const READ_QUEUE = new Script(
  `${SINGLE_ENTRY_LUA}
local key, now = KEYS[1], clock()
local text = alone_of(key)
if text == nil then return {now, unpack(redis.call('LRANGE', key, 0, -1))} end
if not text then return {now} end
local entry, left = described(key, text, now)
return {now, string.format('%.0f ', now + left) .. entry}
`,
  1,
)

/**
 * Finds the keys of locks. KEYS: the token counter. ARGV: cursor, pattern. The counter's key is passed only
 * so that a cluster routes the call to the node that stores the locks.
 */
export const SCAN = new Script("return redis.call('SCAN', ARGV[1], 'MATCH', ARGV[2], 'COUNT', 1000)", 1)
