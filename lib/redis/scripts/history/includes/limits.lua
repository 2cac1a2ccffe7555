-- The history's limits that services have set, which replace the smaller defaults of other services.
--
-- The state's field `limits` is "value end" for the age (ms), the events and the bytes: what a service has last set,
-- and the time at which that lapses. "0 0" stands for a limit that no service has set.
--
-- shared_limits(settings, stored): `settings` has a service's three limits, each after "?" if it is only the default,
-- and `stored` is the field. Returns the limits that apply, and the field's new value or nil.
--
--@reads now, whole

local DAY = 86400000
local LARGEST = {365 * DAY, 1e9, 2 ^ 40} -- valid settings; any client can write the field

local function shared_limits(settings, stored)
  local next_record, limits, records, sets_any = string.gmatch(stored or '', '(%d+) (%d+)'), {}, {}, false
  for mark, own in string.gmatch(settings, '([?]?)(%d+)') do
    local i, value, ends = #limits + 1, next_record()
    local yields = mark == '?' and value and tonumber(ends) > now and tonumber(value) <= LARGEST[i]
    limits[i] = math.max(tonumber(own), yields and tonumber(value) or 0)
    if mark == '' then
      value, ends, sets_any = own, whole(now + math.min(math.max(2 * limits[1], DAY), 30 * DAY)), true
    end
    records[i] = value and value .. ' ' .. ends or '0 0'
  end
  return limits, sets_any and table.concat(records, ' ') or nil
end
