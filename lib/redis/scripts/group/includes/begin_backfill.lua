-- begin_backfill(): the part of join.lua that plans the copy (backfill.lua) for a group that was missing.
--
--@reads channel, ended_field, group, history, is_after, key_option, known_epoch, last, last_seen, latest
--@reads listed_groups, locate, matches, missed, name, now, prefix, registry, retention, start, state, subscribed
--@reads time_of, type_matches, whole
--@assigns gap, guard

-- A deleted group of the same name may still be listed.
local function unlist()
  local list, kept = redis.call('HGET', registry, '(patterns)') or '', ''
  for row in string.gmatch(list, '[^\n]*\n') do
    local other, _, other_prefix, pattern = listed_groups(row)()
    if other ~= name or other_prefix .. pattern ~= channel then kept = kept .. row end
  end
  if kept == '' then return redis.call('HDEL', registry, '(patterns)') end
  redis.call('HSET', registry, '(patterns)', kept)
end

local function plan_copy(from, to, pace)
  if group then redis.call('HSET', group.state, 'at', from) end
  if from == last or group and pace == '' then return end
  redis.call('HSET', registry, missed, from .. ' ' .. to .. pace)
  if not group then return end
  redis.call('HSET', group.state, 'key', (string.gsub(key_option == '' and 'none' or key_option, '^%a+', string.lower)))
  unlist()
end

-- A deletion has discarded the jobs on purpose.
local function is_rolled_back()
  local ended = last_seen and redis.call('HGET', registry, ended_field(name, channel))
  return last_seen and not (ended and tonumber(ended) >= time_of(last_seen))
end

local function begin_backfill()
  local is_refill = known_epoch and redis.call('HGET', state, 'epoch') ~= known_epoch
  if not last or group and redis.call('HGET', group.state, 'at') then return end
  if is_refill then return plan_copy('0-0', last, '') end
  if is_rolled_back() then return plan_copy(locate(last_seen), last, '') end
  if not start then return end
  local from = locate(start)
  if latest then
    --@include group/includes/look_back.lua
    local earlier, newest = look_back(start)
    local reported = gap
    earlier = earlier and locate(earlier)
    -- A history may be shorter than an hour, so only a job that was trimmed before its time shows a loss.
    local is_stored = earlier and is_after(newest, earlier)
    -- If a job is among the oldest stored events, retention has probably removed earlier ones.
    if is_stored and gap ~= reported and find_job('XRANGE', '-', '+') then guard = guard or 'trimmed' end
    if is_stored or earlier and now - time_of(newest) >= (tonumber(retention[1]) or math.huge) then gap = reported end
    if is_stored then return plan_copy(earlier, newest, ' paced first 0') end
  end
  if subscribed and start == '0-0' then locate(subscribed) end -- from=all has a gap only from the subscribe call on
  plan_copy(from, last, subscribed and ' paced' or '')
end
