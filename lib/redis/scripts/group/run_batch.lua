-- Runs the periodic calls of several idle groups. Each call succeeds or fails by itself.
--
-- KEYS   registry, then the keys of each call
-- ARGV   one for each call: the name of a script or command, a space, the number of its keys, and its other arguments
--        as RESP bulk strings. A command's only key is its first argument
-- reply  {the reply of each call, or an error}. It is shorter if the calls have run more than 8192 commands.
--        At maxmemory the reply is an error, because a script could not detect that after another's writes (oom.lua).

local writable = redis.pcall('HSET', KEYS[1], '', '1')
if type(writable) == 'table' then return writable end

local server, commands = redis, 0
local redis = {error_reply = server.error_reply, acl_check_cmd = server.acl_check_cmd}
for _, name in ipairs({'call', 'pcall'}) do
  local run = server[name]
  redis[name] = function(...)
    commands = commands + 1
    return run(...)
  end
end

-- With the history's summaries, this script would be too large (README.md). A copy rarely takes a step here, and then
-- scans without them.
--@omit history/includes/summary_start.lua
local early_pages, summaries, use_summaries = false, false, false

-- These keep no state of a call, so one copy serves all scripts.
--@share group/includes/registry_row.lua
--@share group/includes/patterns.lua

local scripts = {}
function scripts.member(KEYS, ARGV)
  --@include group/join.lua
end
function scripts.feed(KEYS, ARGV)
  --@include group/feed.lua
end
function scripts.takeover(KEYS, ARGV)
  --@include group/take_over.lua
end

local function read_arguments(text, at)
  local words = {}
  while at <= #text do
    local length, from = string.match(text, '^%$(%d+)\r\n()', at)
    at = from + length + 2
    words[#words + 1] = string.sub(text, from, at - 3)
  end
  return words
end

local replies, next_key = {}, 2
for i, text in ipairs(ARGV) do
  if commands > 8192 then break end
  local name, count, at = string.match(text, '^(%a+) (%d+)()')
  local keys, words = {unpack(KEYS, next_key, next_key + count - 1)}, read_arguments(text, at)
  next_key = next_key + count
  if scripts[name] then
    local worked, reply = pcall(scripts[name], keys, words)
    replies[i] = worked and reply or {err = 'ERR the call has failed'}
  else
    replies[i] = redis.pcall(name, keys[1], unpack(words))
  end
end
return replies
