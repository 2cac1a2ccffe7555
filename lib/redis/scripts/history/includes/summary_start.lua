-- The part of read.lua that decides whether a call uses summaries (summary_fields.lua). It does once the filter has
-- proved to want few entries. Until then it keeps its pages, so that the summaries of successive calls join.
--
-- use_summaries(entries, count): while `early_pages` is set, call it with the entries that were scanned of each page.
-- It may set `summaries`, a table with `add` and `finish` of summary_write.lua, and with `skip(position)`: the entry at
-- this position was the last one read; leaves out the unwanted entries after it, and moves `from` past them.
--
--@reads at, back, by_number, by_prefix, filter, first, first_of, is_after, known_patterns, newest_large, number_of
--@reads oldest, read_only, returned, row, seen, spent, state, stream, till, total, wants_channel
--@assigns from, reply, room, run_end

local summaries
local early_pages = filter.patterns and row[2] and not by_number and {}
local function use_summaries(entries, count)
  if summaries then return summaries.add(entries, count) end
  early_pages[#early_pages + 1] = entries
  local RETURNED_MOST = 32 -- events, after which the call stops checking
  local LEFT_OUT_PER_EVENT = 64 -- entries, for each returned event but the first
  local SHORT_SCAN_ENTRIES, SHORT_SCAN_BYTES = 32, 65536 -- a scan within both is not worth a summary
  if returned > RETURNED_MOST then early_pages = nil end
  local left_out = seen - returned
  local is_sparse = left_out > 0 and left_out > LEFT_OUT_PER_EVENT * (returned - 1)
  local is_short = left_out <= SHORT_SCAN_ENTRIES and spent < SHORT_SCAN_BYTES
  if not early_pages or not is_sparse or is_short then return end
  --@include history/includes/summary_fields.lua
  --@include includes/permitted.lua
  local prefix, oldest_position, length = filter.prefix or '', first, nil
  if not back then oldest_position, length = oldest(total, read_only) end
  if oldest_position == '' or not (till == (back and '-' or '+') or back and string.find(till, '^%d+%-%d+$')) then
    early_pages = nil
    return
  end
  local oldest_number = number_of(oldest_position)
  --@include history/includes/summary_write.lua
  --@include history/includes/summary_match.lua
  --@include history/includes/summary_skip.lua

  local function skip(position)
    if not (back or run_end) then return end
    local entry, needed_until
    entry, room, needed_until = find_skip(position, room)
    if needed_until then pause_summary(needed_until) end
    if not entry then return end
    if back then reply[3] = first_of(entry) else reply[at - 2], run_end = entry[1], number_of(entry[1]) end
    from = '(' .. entry[1]
    restart_summary(entry)
  end

  summaries = {add = summarize, skip = skip, finish = finish_summary}
  for _, page in ipairs(early_pages) do summarize(page, page == entries and count or #page) end
end
