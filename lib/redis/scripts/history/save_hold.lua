-- Saves a hold (holds.lua) for a leader, whose own key may be in another slot, or for import_holds.lua.
--
-- KEYS   stream, state, latest of each channel
-- ARGV   the hold's name, its position, "extend" or "" (write_hold.lua), how long it has been unused (ms), "import" if
--        the position may be before the hold's previous one, or ""
-- reply  1

--@include includes/now.lua
--@include includes/oom.lua
--@include includes/permitted.lua
--@include history/includes/write_hold.lua
allow_oom(KEYS[2])
if ARGV[5] == 'import' then redis.call('HDEL', KEYS[2], 'hold ' .. ARGV[1]) end
write_hold(KEYS, ARGV[1], ARGV[2], now - ARGV[4], ARGV[3] == 'extend')
return 1
