-- The part of append.lua for a history that has, or has had, bundles. A bundle is never sent again as one.
--
-- The state's field `bundled` has the number of the newest event in a bundle, and the surplus: how many more events
-- than entries were added since this stream was created. Once the last bundle is trimmed, only the surplus stays:
-- oldest.lua needs it to recognize a deleted stream.
--
-- open_bundles(field): after the first write. Returns a table with
--   added            the surplus of this call
--   exist()          may the stream have a bundle?
--   trimmed(number)  the entries up to this number are gone
--   save(number)     this is the number of the last entry
--
--@reads state, stream

local function open_bundles(field)
  local newest, surplus = string.match(field or '', '^(%d+) %d+$'), string.match(field or '', '%d+$')
  if surplus and redis.call('XLEN', stream) == 0 and redis.pcall('XINFO', 'STREAM', stream).err then
    surplus = 0 -- the stream was deleted
    redis.pcall('HSET', state, 'bundled', newest and newest .. ' 0' or '0')
  end
  local bundles = {added = 0}

  function bundles.exist() return bundles.added > 0 or newest end

  function bundles.trimmed(number)
    if bundles.added == 0 and tonumber(newest) <= number then redis.pcall('HSET', state, 'bundled', surplus) end
  end

  function bundles.save(number)
    if bundles.added == 0 then return end
    redis.pcall('HSET', state, 'bundled', string.format('%.0f %.0f', number, (surplus or 0) + bundles.added))
  end
  return bundles
end
