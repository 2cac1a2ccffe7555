-- The part of backfill.lua that paces a copy: it follows the members' progress, unless retention is about to remove
-- the events that come next.
--
--@reads consumers, figures, history, is_after, is_full, last, last_delivered, limit, line, now, number_of, registry
--@reads retention, state, stream, time_of

--@include includes/memory_use.lua
local WINDOW, WINDOW_BYTES, BLOCKED_BYTES = 512, 4194304, 8388608 -- of waiting jobs
local LOOK_BACK_BYTES = 16777216
local HOLD_MS = 7 * 86400000 -- see holds.lua

-- The age of a position, and the number and the memory (append_memory.lua) of the events after it.
local function measure_history(position)
  local parts, count = unpack(redis.call('HMGET', state, 'parts', 'count'))
  local from, bytes, previous = number_of(position), 0, 0
  local unfinished = string.gsub(count or '', ' ', ':')
  for upto, size in string.gmatch((parts or '') .. ' ' .. unfinished, '(%d+):(%d+)%S*') do
    upto = tonumber(upto)
    if upto > math.max(from, previous) then bytes = bytes + size * math.min(1, (upto - from) / (upto - previous)) end
    previous = upto
  end
  return {now - time_of(position), number_of(last or '0-0') - from, bytes}
end

local function measure_all(position)
  return measure_history((redis.call('XRANGE', history, '-', '+', 'COUNT', 1)[1] or {position})[1])
end

-- The default size shrinks to a quarter of maxmemory while memory is short (fit_memory.lua). Returns the part of that
-- limit or of maxmemory that is used, whichever is less. A copy costs memory until its originals are trimmed, so the
-- result is 0 while the events before the position take more than the free memory and a sixteenth of maxmemory.
--
-- The copies of several groups cost more than they free, so they leave the last eighth of maxmemory to other writes.
-- That does not apply to a Redis that evicts keys, because it is always nearly full.
local function memory_used(position, bytes)
  local in_use, most, evicts = memory_use()
  if not in_use or in_use > most * 7 / 8 and not evicts then return 0 end
  if measure_all(position)[3] - bytes > math.max(most - in_use, most / 16) then return 0 end
  return math.min(in_use / most, bytes / (most / 4))
end

-- The largest part of a history limit, in billionths, that the events after a position use. A service's defaults begin
-- with "+". A guest's, which begin with "?", yield to the limits of services, and these are at least what the history
-- holds. An age limit that is not set spares the events after the copy's hold. If another bus's trimming is already
-- waiting for the copy (owed.lua), the whole limit is used.
local function retention_used(position)
  if number_of(position) < (tonumber(redis.call('HGET', state, 'overdue')) or 0) then return 1e9 end
  local amounts, held = measure_history(position), nil
  local most = string.find(retention[3], '^[+?]') and memory_used(position, amounts[3]) or 0
  for i, amount in ipairs(amounts) do
    local allowed = i == 1 and string.find(retention[i], '^[+?]') and HOLD_MS or tonumber(retention[i])
    if not allowed then
      held = held or measure_all(position)
      allowed = math.max(tonumber(string.sub(retention[i], 2)), held[i])
    end
    most = math.max(most, amount / allowed)
  end
  return math.floor(most * 1e9)
end

-- The approximate size of `count` of the group's `total` jobs. Without MEMORY, the oldest job stands for all.
local function bytes_of(count, total)
  if count == 0 then return 0 end
  local function usage(key) return tonumber((redis.pcall('MEMORY', 'USAGE', key, 'SAMPLES', 1000))) end
  local bytes = usage(stream)
  if bytes then return (bytes + (line and usage(line) or 0)) * count / total end
  local oldest = redis.call('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
  return count * (128 + (oldest and #oldest[2][JOB.event] or 0))
end

-- Whether members have taken all that they can, and have started nothing for a second or have finished it.
local function is_stalled(counts, length)
  if length > counts.pending then return false end
  return counts.in_flight == 0 or math.abs(now - time_of(redis.call('XPENDING', stream, 'evbus')[3])) >= 1000
end

-- How many of the jobs in an exact type's stream may be copies, given that all up to `newest_copy` were delivered.
local function count_copies(counts, newest_copy)
  local older = #redis.call('XPENDING', stream, 'evbus', '-', newest_copy, WINDOW)
  return older < WINDOW and math.min(counts.pending, older + counts.retrying) or counts.pending
end

-- Most look-backs are small. They end at once, and publishers then serve the group directly. Together they must not
-- make memory short, because all copies would then be urgent.
local function is_small(total)
  local in_use, most = memory_use()
  if in_use and in_use > most / 2 then return false end
  return bytes_of(total, total) < math.min(LOOK_BACK_BYTES, in_use and (most - in_use) / 4 or math.huge)
end

-- Returns how many jobs a paced copy may add, and how many waiting jobs count towards WINDOW_BYTES.
--
-- Jobs that are blocked, by a retry or their key, and live jobs could fill the window for ever. So another window
-- follows whenever the members have taken all the copies that they can, unless BLOCKED_BYTES are blocked. Copies
-- take at most half of what live jobs leave of a backlog limit. A full Redis gets copies only for stalled members.
-- An urgent copy obeys only these last two rules, and so does a look-back while its backlog is small.
local function measure_room(newest_copy, is_urgent, looks_back)
  local length = redis.call('XLEN', stream)
  local counts = figures(stream, length, consumers(stream, redis.call), line)
  local total, most_jobs = counts.waiting + counts.in_flight, tonumber(redis.call('HGET', registry, limit))
  local share = math.ceil((most_jobs or math.huge) / 2)
  local most = math.min(WINDOW + 2 * counts.in_flight, share)
  is_urgent = is_urgent or looks_back and is_small(total)
  if is_urgent and not is_full and share - total >= most / 8 then return share - total end
  local room, needs_more = most - total, is_stalled(counts, length)
  if is_full and not needs_more then return 0 end
  if counts.waiting == 0 then return room, 0 end
  needs_more = needs_more or not line and not is_after(newest_copy, (last_delivered(stream)))
  if not needs_more then return room >= most / 8 and room or 0, counts.waiting end
  if bytes_of(line and counts.waiting or counts.retrying, total) >= BLOCKED_BYTES then return 0 end
  if not most_jobs then return WINDOW, 0 end
  local copies = line and total or count_copies(counts, newest_copy)
  return math.min(WINDOW, math.ceil((most_jobs - total + copies) / 2) - copies), 0
end
