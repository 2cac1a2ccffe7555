-- now: the server's time in ms. whole(number): its digits, where Lua or Redis would write an exponent.

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local function whole(number) return string.format('%.0f', number) end
