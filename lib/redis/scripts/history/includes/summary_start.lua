-- The part of read.lua that decides whether a call uses summaries (summary_fields.lua). It does once the filter has
-- wanted less than one entry in 64, apart from the first. Until then it keeps its pages, so that the summaries of
-- successive calls join. After 32 events it stops checking.
--
-- use_summaries(entries, count): while `early_pages` is set, call it with the entries that were scanned of each page.
-- It may set `summaries`, a table with the functions of summary_write.lua and summary_skip.lua.
--
--@reads at, back, by_number, filter, first, first_of, is_after, known_patterns, newest_large, number_of, oldest
--@reads read_only, returned, row, seen, spent, state, stream, till, total, wants_channel
--@assigns from, reply, room, run_end

local summaries
local early_pages = filter.patterns and row[2] and not by_number and {}
local function use_summaries(entries, count)
  if summaries then return summaries.add(entries, count) end
  early_pages[#early_pages + 1] = entries
  if returned > 32 then early_pages = nil end
  local left_out = seen - returned
  if not early_pages or left_out <= 64 * (returned - 1) or left_out <= (spent < 65536 and 32 or 0) then return end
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
  --@include history/includes/summary_skip.lua
  summaries = {add = summarize, skip = skip_summarized, finish = finish_summary}
  for _, page in ipairs(early_pages) do summarize(page, page == entries and count or #page) end
end
