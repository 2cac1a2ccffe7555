-- Counts the holders in a row whose lease has expired at one checkpoint. The field is `crashed` for a durable
-- subscription and `crashed:PATTERN` for a leader, and holds "COUNT POSITION OWNER". OWNER has counted last.
--
-- crashes_at(record, checkpoint): the count in a field's value, or 0 if the checkpoint has moved since.
-- is_crash(previous): whether an owner whose lease has expired was a process, and not move_checkpoint.lua.
-- count_crash(key, field, checkpoint, owner): counts the predecessor once for each owner. Returns the new count, or 0.
-- forget_crashes(key, field): a leader may lack the permission to delete fields.

local function position_in(checkpoint) return string.match(checkpoint or '', '^%d+%-%d+') end

local function crashes_at(record, checkpoint)
  local count, position = string.match(record or '', '^(%d+) (%S+) ')
  return count and position == position_in(checkpoint) and tonumber(count) or 0
end

local function is_crash(previous) return previous and previous ~= 'operator' end

local function count_crash(key, field, checkpoint, owner)
  local record, position = redis.call('HGET', key, field), position_in(checkpoint)
  if not position or string.match(record or '', '%S+$') == owner then return 0 end
  local count = crashes_at(record, checkpoint) + 1
  redis.call('HSET', key, field, count .. ' ' .. position .. ' ' .. owner)
  return count
end

local function forget_crashes(key, field) redis.pcall('HDEL', key, field) end
