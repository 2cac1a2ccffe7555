-- The part of begin_backfill.lua that finds the earlier jobs of a new group without from=: those of the last hour,
-- unless a group of the same name may have run them.
--
-- look_back(subscribed): `subscribed` is the position of the subscribe call. Returns the positions between which the
-- earlier jobs were stored, or nothing if there is none. Retention may have removed them.
-- guard: "removed" or "pattern" if that leaves jobs out. begin_backfill.lua sets "trimmed" if retention probably has.
--
--@reads channel, group, history, is_after, last, latest, matches, name, now, prefix, registry, state, time_of
--@reads type_matches, whole
--@assigns guard

local LOOK_BACK_MS = 3600000
local SEARCH_BYTES, INDEX_PAGES = 262144, 8 -- a process can create thousands of groups at once
local own_pattern = string.sub(channel, #prefix + 1)

local function is_job(of) return of == channel or group and matches(prefix, own_pattern, of) end

-- The index of types answers this without reading the history. If it is too large, any event may be a job.
local function newest_job()
  if not group then return redis.call('HGET', latest, channel) end
  local newest, cursor = false, '0'
  for _ = 1, INDEX_PAGES do
    local page = redis.call('HSCAN', latest, cursor, 'COUNT', 512)
    for i = 1, #page[2], 2 do
      local position = page[2][i + 1]
      if is_job(page[2][i]) and (not newest or is_after(position, newest)) then newest = position end
    end
    cursor = page[1]
    if cursor == '0' then return newest end
  end
  return last
end

local function words_overlap(one, other)
  local next_word = string.gmatch(other, '[^.]+')
  for word in string.gmatch(one, '[^.]+') do
    local partner = next_word()
    if not partner then return false end
    if word == '>' or partner == '>' then return true end
    if word ~= partner and word ~= '*' and partner ~= '*' then return false end
  end
  return not next_word()
end

-- A glob and another pattern are compared only up to their first wildcards.
local function may_overlap(one, other)
  local function glob_head(pattern) return string.match(pattern, '^glob:([^*?[\\]*)') end
  local function is_exact(pattern) return not (glob_head(pattern) or string.find(pattern, '[*>]')) end
  if is_exact(one) then return type_matches(other, one) end
  if is_exact(other) then return type_matches(one, other) end
  if not (glob_head(one) or glob_head(other)) then return words_overlap(one, other) end
  one, other = glob_head(one) or string.match(one, '^[^*>]*'), glob_head(other) or string.match(other, '^[^*>]*')
  return string.sub(one, 1, #other) == string.sub(other, 1, #one)
end

-- Returns the position up to which a group of this name may have run the jobs, and the value for `guard`. After the
-- clock was set back, the time of a removal cannot be compared with positions.
local function find_predecessor(subscribed)
  local upto, why, cursor = '0-0', nil, '0'
  repeat
    local page = redis.call('HSCAN', registry, cursor, 'MATCH', '(*) ' .. name .. ':*', 'COUNT', 512)
    for i = 1, #page[2], 2 do
      local kind, its_name, of = string.match(page[2][i], '^%((%a+)%) ([^:]*):(.*)')
      if its_name == name and (kind == 'ended' or of ~= channel) and string.sub(of, 1, #prefix) == prefix and
          (of == channel or may_overlap(own_pattern, string.sub(of, #prefix + 1))) then
        if kind ~= 'ended' then return subscribed, 'pattern' end
        local removed = time_of(last) > now and subscribed or whole(page[2][i + 1] + 1) .. '-0'
        if is_after(removed, upto) then upto, why = removed, of == channel and 'removed' or 'pattern' end
      end
    end
    cursor = page[1]
  until cursor == '0'
  return is_after(upto, subscribed) and subscribed or upto, why
end

-- Whether a job lies between the positions; nil if one may lie beyond the part that is searched. `command` is XRANGE
-- or XREVRANGE.
local function find_job(command, from, to)
  local room, page = SEARCH_BYTES, redis.call('HGET', state, 'large') and 1 or 16
  while room > 0 do
    local entries = redis.call(command, history, from, to, 'COUNT', page)
    for _, entry in ipairs(entries) do
      if is_job(entry[2][HISTORY.channel] or '') then return true end
      room, from = room - 512 - #(entry[2][HISTORY.event] or ''), '(' .. entry[1]
    end
    if #entries < page then return false end
  end
end

local function look_back(subscribed)
  local from, newest = whole(math.max(now, time_of(last)) - LOOK_BACK_MS) .. '-0', newest_job()
  if not (newest and is_after(newest, from) and is_after(subscribed, from)) then return end
  local oldest = redis.call('XRANGE', history, '-', '+', 'COUNT', 1)[1]
  local is_stored = oldest and not is_after(oldest[1], newest)
  local upto, why = find_predecessor(subscribed)
  if is_after(upto, from) then
    guard = is_stored and find_job('XREVRANGE', is_after(upto, newest) and newest or upto, from) ~= false and why
    from = upto
  end
  if is_after(newest, from) and is_after(subscribed, from) then return from, newest end
end
