-- first_rank(key, is_past, ...): the rank of the first member of a sorted set for which is_past(score,
-- member) is true, as it must be for all that follow. Further arguments go to ZRANGE.
--
-- An offset in LIMIT takes linear time, and ZRANK and ZCOUNT are not among the documented permissions.

local function first_rank(key, is_past, ...)
  local low, high = 0, 2 ^ 30
  while low < high do
    local middle = math.floor((low + high) / 2)
    local row = redis.call('ZRANGE', key, middle, middle, 'WITHSCORES', ...)
    if not row[1] or is_past(tonumber(row[2]), row[1]) then high = middle else low = middle + 1 end
  end
  return low
end
