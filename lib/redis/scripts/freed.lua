-- Acknowledges entries of a pattern group, and moves the next event of each ordering key into the stream.
--
-- KEYS   stream, line (line.lua)
-- ARGV   the member, {entry, its field k or ""}...
-- reply  how many it has settled: another member may have taken the others over. Or -k: the byte budget was
--        spent after the first k entries, and the rest have to be sent again

-- with budget, line
local stream, line, settled, partial = KEYS[1], KEYS[2], {}, nil
local unpack = table.unpack or unpack -- Lua 5.4, which some servers have, or 5.1
for i = 2, #ARGV, 2 do
  if budget <= 0 then
    partial = 1 - math.floor(i / 2)
    break
  end
  local id, key = ARGV[i], ARGV[i + 1]
  if redis.call('XPENDING', stream, 'evbus', id, id, '1', ARGV[1])[1] then
    settled[#settled + 1] = id
    -- Only the call that deletes an entry frees its key.
    if redis.call('XDEL', stream, id) == 1 and key ~= '' then budget = budget - free(stream, line, key) end
  end
end
local n = settled[1] and redis.call('XACK', stream, 'evbus', unpack(settled)) or 0
return partial or n
