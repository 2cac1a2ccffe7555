-- by_name(about): what XINFO reports about one stream, group or consumer, as a table. An error reply gives {}.

local function by_name(about)
  local info = {}
  for i = 1, #about, 2 do info[about[i]] = about[i + 1] end
  return info
end
