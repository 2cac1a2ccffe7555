-- The part of append.lua for messages that are not ordinary. A tag is one argument, "MESSAGE NAME@KEY VALUE".
-- MESSAGE counts from 1, and KEY is an index into KEYS. A message may have several tags.
--
--   unstored             the history does not store it
--   exempt               no backlog limit refuses it
--   coalesced COUNT      it is a bundle of COUNT events
--   dedup@KEY WINDOW     it is published only once within WINDOW ms (once.lua)
--   scheduled@KEY WORD   it is not published, but passed to later.store(); KEY is the first key of schedule.lua
--   due TIME             when a scheduled event is due, for later.store()
--   replacing@KEY ID     it cancels the scheduled event with this id; KEY as above
--   settling@KEY ENTRY   it is a dead letter, and removes this pending entry from the stream of a group.
--                        No backlog limit refuses it
--   ordered@KEY          that group is a pattern group, and this is its line (line.lua)
--
-- Three tags of the first message apply to the whole call:
--
--   awaited BYTES        inputs wait for these events, which may exceed maxmemory by BYTES (append_overdraft.lua)
--   released             they are scheduled events that have become due
--   trimming             the caller has the history, and trims it at maxmemory even if it stores none of these events
--
-- read_tags() returns a table, the number of events, and whether any is to be stored. The table has the tags of
-- each message that has some (NAME -> VALUE and NAME_key -> KEY), and
--   has_bundles, is_awaited
--   replaces_entries                      the messages are dead letters or due events
--   before(tag, channel, body, number)    returns the result of a message that is not to be published
--   after(tag, channel, result)           for a message that was published; returns its result
--   registry_error                        set by append.lua: why the groups could not be looked up
--
--@reads ARGV, KEYS, messages

local all = {}

function all.before(tag, channel, body, number)
  if tag.dedup then
    --@include history/includes/once.lua
    local result = repeated_result(KEYS[tag.dedup_key], number)
    if result then return result end
    function tag.accept() start_window(KEYS[tag.dedup_key], number, tag.dedup) end
  end
  if tag.scheduled then
    --@include schedule/includes/schedule_store.lua
    local stored, result = pcall(open_later(tag.scheduled_key).store, channel, body, number, tag.due, tag.scheduled)
    if stored and tag.accept then tag.accept() end
    if stored then return result and -3 or 0 end
    --@include includes/denied.lua
    local problem = type(result) == 'table' and result.err or result
    return 'LOST ' .. name_denial(problem, 'time +hget +hset +hsetnx +hdel +zadd')
  end
  if tag.settling then
    local pending = redis.pcall('XPENDING', KEYS[tag.settling_key], 'evbus', tag.settling, tag.settling, '1')
    -- A failover or a flush may have taken all of the group.
    if pending.err and not string.find(pending.err, 'NOGROUP', 1, true) then error(pending.err, 0) end
    if #pending == 0 then return -1 end
  end
end

function all.after(tag, channel, result)
  if tag.replacing then
    --@include schedule/includes/schedule_store.lua
    pcall(open_later(tag.replacing_key).cancel, channel, tag.replacing)
  end
  if tag.settling then
    --@include group/includes/line.lua
    local group, id = KEYS[tag.settling_key], tag.settling
    local entry = tag.ordered and redis.call('XRANGE', group, id, id)[1]
    redis.call('XACK', group, 'evbus', id)
    redis.call('XDEL', group, id)
    if entry and entry[2][JOB.key] then free(group, KEYS[tag.ordered_key], entry[2][JOB.key]) end
  elseif tag.unstored and all.registry_error then
    -- The publisher used this script because the type has groups, and those did not get the event.
    return 'GROUP ' .. all.registry_error
  end
  -- An event that is reported as failed leaves its id free, so that the program can try again.
  if tag.accept and (type(result) == 'number' or string.find(result, '^KEEP ')) then tag.accept() end
  return result
end

local function read_tags()
  local count, to_store, settling = messages, messages, 0
  for i = 7 + 2 * messages, #ARGV - 1 do
    local message, name, key, at = string.match(ARGV[i], '^(%d+) (%l+)@?(%d*) ?()')
    local value = at > #ARGV[i] and '' or string.sub(ARGV[i], at)
    message = message + 0
    if name == 'coalesced' then
      value = value + 0
      count, all.has_bundles = count + value - 1, true
    elseif name == 'unstored' or name == 'scheduled' then -- never both
      to_store = to_store - 1
    elseif name == 'settling' then
      settling = settling + 1
    end
    local tag = all[message]
    if tag then tag[name] = value else all[message] = {[name] = value} end
    if key ~= '' then all[message][name .. '_key'] = key + 0 end
  end
  local head = all[1]
  if head then all.replaces_entries, all.is_awaited = settling == messages or head.released, head.awaited end
  return all, count, to_store > 0
end
