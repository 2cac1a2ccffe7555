-- entry_of(stream, word): the entry that a member's result applies to. `word` is an entry's id, a space, and the end
-- of its event's id or "". Returns "0-0", which no entry has, if the entry holds another event: each master numbers
-- its own entries, so after a failover an id can belong to another job.
-- check_entries(stream, words, first, last, step): replaces these words by their entries, unless the first of them has
-- no space.

local function entry_of(stream, word)
  local id, event_id = string.match(word, '^(%S*) ?(.*)$')
  local entry = event_id ~= '' and redis.call('XRANGE', stream, id, id)[1]
  local envelope = entry and entry[2][JOB.event]
  if not envelope or string.find(envelope, event_id, 1, true) then return id end
  return string.find(envelope, '\\u00[2-7]') and id or '0-0' -- JSON allows an escape for any character
end

local function check_entries(stream, words, first, last, step)
  if not string.find(words[first], ' ', 1, true) then return end
  for i = first, last, step do words[i] = entry_of(stream, words[i]) end
end
