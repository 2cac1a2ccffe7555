-- Reads the key of a durable subscription (cursor.lua) or a leader (leader.lua), or deletes the former.
--
-- KEYS   the key
-- ARGV   "read" or "delete"
-- reply  {} if there is no such key; or {now (ms), time unused (ms), owner or "" (its lease has ended),
--        fencing token or 0, {pattern or "", "position epoch" or ""}...}
--
-- "delete" replies as "read" does, and deletes the key unless the reply names an owner.

-- with clock
local key, known, cursor = KEYS[1], {}, '0'
repeat
  local page = redis.pcall('HSCAN', key, cursor, 'COUNT', 512)
  if page.err then return string.find(page.err, 'WRONGTYPE', 1, true) and {} or page end
  for i = 1, #page[2], 2 do known[page[2][i]] = page[2][i + 1] end
  cursor = page[1]
until cursor == '0'
if not next(known) then return {} end

local owner = (tonumber(known['until'] or '') or 0) > now and known.owner or ''
-- Older processes renew for a week and leave the field (lifetime.lua), so it counts only if its end is the key's.
local left, lifetime, ends = redis.call('PTTL', key), string.match(known.lifetime or '', '^(%d+) (%d+)$')
if not ends or math.abs(now + left - ends) > 60000 then lifetime = 7 * 86400000 end
local reply = {now, left >= 0 and math.max(0, lifetime - left) or 0, owner, tonumber(known.fence or '') or 0}
for field, place in pairs(known) do
  local pattern = string.match(field, '^place:(.-) %d+$') or string.match(field, '^place:(.*)$')
  if pattern then reply[#reply + 1] = {pattern, place} end
end
if #reply == 4 then
  reply[5] = {known.pattern or '', known.place and known.place .. ' ' .. (known.epoch or '') or ''}
end
if ARGV[1] == 'delete' and owner == '' then redis.call('DEL', key) end
return reply
