-- Redis can evict a key with checkpoints, which would then look like a new name. So a hash without expiry, which the
-- volatile-* policies spare, has a field for each such key: "TIME END", the time of an earlier checkpoint and when the
-- key would have expired. The field "" holds the cursor for removing old fields. All of this is optional.
--
-- add_witness(key, checkpoint, listed_ms, policy): `policy` is the result of eviction.lua. Where that rules eviction
-- out, the key gets no field.
-- add_to_index(key, listed_ms, is_changed): adds the field "index KEY" under any policy, so that listings need no SCAN.
-- Its TIME says whether the key's checkpoints have holds (holds.lua): 1 if so, 0 if 0.15.0 or an earlier release has
-- left the key, and 2 if it was changed or used since. `is_changed`: a checkpoint differs from its hold.
-- missing_checkpoint(key): what to reply for a checkpoint that does not exist: "evicted:TIME", or "" for a new name.
--
-- `witnesses` is the hash's key, or nil if the user may not access it.
--
--@reads GRACE, now, whole, witnesses

local function time_in(witness)
  local time, ends = string.match(type(witness) == 'string' and witness or '', '^(%d+) (%d+)$')
  return time and tonumber(ends) > now and time
end

local function prune_witnesses()
  local page = redis.pcall('HSCAN', witnesses, redis.call('HGET', witnesses, '') or '0', 'COUNT', 16)
  for i = 1, page.err and 0 or #page[2], 2 do
    if not time_in(page[2][i + 1]) then redis.call('HDEL', witnesses, page[2][i]) end
  end
  if not page.err and page[1] ~= '0' then redis.call('HSET', witnesses, '', page[1]) end
end

local function add_witness(key, checkpoint, listed_ms, policy)
  if not witnesses then return end
  if policy == false then return redis.pcall('HDEL', witnesses, key) end
  local witness = (string.match(checkpoint, '^%d+') or '0') .. ' ' .. whole(now + listed_ms + GRACE)
  if redis.pcall('HSET', witnesses, key, witness) == 1 then prune_witnesses() end
end

local function add_to_index(key, listed_ms, is_changed)
  local before = witnesses and time_in(redis.pcall('HGET', witnesses, 'index ' .. key))
  add_witness('index ' .. key, (is_changed or before and before ~= '1') and '2' or '1', listed_ms)
end

local function missing_checkpoint(key)
  local time = witnesses and time_in(redis.pcall('HGET', witnesses, key))
  return time and 'evicted:' .. time or ''
end
