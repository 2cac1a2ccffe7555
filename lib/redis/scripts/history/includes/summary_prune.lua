-- prune_summaries(range, first): removes the summaries (summary_fields.lua) of trimmed entries. `range` is the state's
-- field `summaries`, and `first` the position of the oldest event or "".
--
--@reads number_of, state

local function prune_summaries(range, first)
  --@include history/includes/summary_fields.lua
  local lowest, highest = summary_range(range)
  local kept = math.min(first == '' and math.huge or block_of(number_of(first)), lowest + PRUNED_MOST)
  local fields = {kept > highest and 'summaries' or nil}
  for block = lowest, math.min(kept - 1, highest) do fields[#fields + 1] = summary_field(block) end
  if fields[1] then redis.pcall('HDEL', state, unpack(fields)) end
  if kept > lowest and kept <= highest then
    redis.pcall('HSET', state, 'summaries', string.format('%.0f %.0f', kept, highest))
  end
end
