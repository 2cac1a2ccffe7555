-- The part of lead.lua that passes the times of polls (when=always) from one holder to the next.
--
-- `polled:NAME` is "TOKEN TIMES". Older processes poll without updating it. So `polls` has the first and the last
-- token of the latest series of terms without such a holder, and times from before that series do not count.
--
-- exchange_poll_times(series, previous, continues): saves the caller's times if it `continues` to hold the lease, and
-- appends the valid times of each name, or "", to the reply. `series` is the field `polls`, and `previous` the token
-- before this call.
--
--@reads ARGV, lease, token, whole
--@assigns reply

local function exchange_poll_times(series, previous, continues)
  local first, last = string.match(series or '', '^(%d+) (%d+)$')
  local current = whole(token)
  if not first or last ~= previous then first = current end
  if series ~= first .. ' ' .. current then redis.call('HSET', lease, 'polls', first .. ' ' .. current) end
  for i = 8, #ARGV, 3 do
    local field, times = 'polled:' .. ARGV[i], ARGV[i + 2]
    if continues and times ~= '' then
      redis.call('HSET', lease, field, current .. ' ' .. times)
    else
      local writer, saved = string.match(redis.call('HGET', lease, field) or '', '^(%d+) (.*)$')
      times = writer and tonumber(writer) >= tonumber(first) and saved or ''
    end
    reply[#reply + 1] = times
  end
end
