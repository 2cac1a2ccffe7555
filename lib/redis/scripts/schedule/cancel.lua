-- Cancels a scheduled event.
--
-- KEYS   the four of schedule.lua, and optionally a receipt of this call
-- ARGV   the event's channel, its id
-- reply  1, or 0: no such event waits
--
-- A caller that waits for replicas passes a receipt, because it repeats the call after a failover. Such a call cannot
-- cancel an event that is due, which an earlier master may have published.

--@include schedule/includes/schedule.lua
--@include includes/oom.lua
local RECEIPT_MS = 600000
local later, receipt = open_schedule(1), KEYS[5]
allow_oom(KEYS[2])
if not receipt then return later.cancel(ARGV[1], ARGV[2]) and 1 or 0 end

--@include includes/now.lua
local cancelled = redis.call('GET', receipt) == '1' or later.cancel(ARGV[1], ARGV[2], now)
-- WAIT covers only what a connection has written, so this is written in any case.
redis.call('SET', receipt, cancelled and 1 or 0, 'PX', cancelled and RECEIPT_MS or 1000)
return cancelled and 1 or 0
