-- discount_downtime(registry, longest): time with no bus connected does not count towards group.ttl. The registry's
-- field (seen) is the time of the last call, to the second. If more than `longest` ms have passed, every group's end
-- is postponed by that time.
--
-- Call allow_oom() before it.
--
--@reads groups_in, now, whole

local function discount_downtime(registry, longest)
  local seen = tonumber(redis.call('HGET', registry, '(seen)'))
  local pause = now - (seen or now)
  if seen and math.abs(pause) < 1000 then return end
  local rows, cursor = {}, pause > longest and '0'
  while cursor do
    local page = redis.pcall('HSCAN', registry, cursor, 'COUNT', 100)
    if page.err then return end -- left to a bus that has the permission
    for i = 1, #page[2], 2 do rows[page[2][i]] = page[2][i + 1] end
    cursor = page[1] ~= '0' and page[1]
  end
  for channel, row in pairs(rows) do
    local postponed = {}
    for name, till in groups_in(row) do postponed[#postponed + 1] = name .. '=' .. whole(till + pause) end
    if postponed[1] then redis.call('HSET', registry, channel, table.concat(postponed, ' ')) end
  end
  -- Redis searches a hash of up to 512 fields linearly, unless it has had a value of more than 64 bytes.
  redis.call('HSET', registry, '(seen)', string.format('%065.0f', now), '(seen)', whole(now))
end
