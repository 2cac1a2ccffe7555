-- One step of maintaining the dead-letter store: removes letters that have expired or that an older tool has settled,
-- and imports those that older members published. Writes nothing while there have been no dead letters.
--
-- KEYS   the seven of unread.lua
-- ARGV   channel prefix; retention (ms) and size limit, each after "?" (see setting() in store.lua)
-- reply  {letters dropped for space, 1 if there is more to do or 0}

-- with store
local cursor = imported()
local upto = unread(cursor)
if not total('ttl') and (not upto or redis.call('XLEN', stream) == 0) then return {0, 0} end

-- Importing needs memory; everything else frees some.
local full = is_oom(redis.pcall('HSETNX', totals, 'cursor', cursor))
allow_oom(totals)
local ttl, limit = setting('ttl', ARGV[2]), setting('limit', ARGV[3])
local sweeping, last, importing = sweep(), nil, false

local function import(position, channel, event)
  local id, group, pattern = foreign_letter(channel, event)
  if not id or redis.call('HGET', letters, 'i ' .. id) then return end
  budget = budget - 8192
  store({id = id, time = 0, row = row_of(ARGV[1], channel, group, pattern), channel = channel,
         event_id = string.match(event, '"dead%.id\\*":\\*"([^"\\]*)') or '', position = position,
         envelope = event, expiry = string.match(position, '^%d+') + ttl})
end

if not (upto and full) then
  if upto then last, importing = scan('XRANGE', '(' .. cursor, upto, import) end
  last = not importing and redis.call('HGET', state, 'last') or last
  if last and is_after(last, cursor) then redis.call('HSET', totals, 'cursor', last) end
end
local dropped, trimming = trim(limit)
keep_alive(ttl)
return {dropped, (sweeping or importing or trimming) and 1 or 0}
