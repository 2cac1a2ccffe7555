-- The step of append_publish.lua that repeats a message on the channel for pattern subscriptions. It runs in place.
-- There, the master's id follows the name of the system (event/system.h).
--
--@reads call, channel, event, master_id, pattern_channel, size, stores
--@assigns result

if pattern_channel then
  local message = event
  if master_id and stores and size == 1 then
    message = string.gsub(event, '"sig":"%x+', '%0 ' .. master_id, 1)
  elseif master_id and stores then -- a bundle states the length of the object that has the name
    message = string.gsub(event, '^([^[]*%["[^"]*",%d+,)(%d+)(.-"sig":"%x+)', function(head, length, members)
      return head .. length + #master_id + 1 .. members .. ' ' .. master_id
    end)
  end
  local receivers = call(publish, pattern_channel, channel .. '\n' .. message)
  if type(receivers) == 'number' then result = result + receivers end
end
