-- What the default limits give up while this node uses over three quarters of maxmemory. The state's field `spared` is
-- the number up to which the plain limits would have trimmed, were it not for the holds (holds.lua). Where INFO hides
-- maxmemory, the field `refused` is the largest size of the history at which Redis has refused a write.
--
-- note_spared(number): raises that field.
-- cut_for_memory(parts, how): the number up to which entries must go, or 0. `parts` are those of parts.lua. `how` has
--   time     the server's
--   share    this partition's part of all amounts
--   shrinks  the caller has not set history.max.bytes
--   is_full  Redis refuses writes
--   read     a function that returns the number up to which no hold needs the events
--
--@reads bytes_upto, cut_for, state

--@include includes/memory_use.lua
local LEAST_BYTES = 262144 -- freeing less than this helps no server
local KEPT_WITHOUT_INFO = 8388608

local function read_spared() return tonumber(redis.call('HGET', state, 'spared') or '') or 0 end

local function note_spared(upto)
  if upto > read_spared() then redis.pcall('HSET', state, 'spared', string.format('%.0f', upto)) end
end

-- Whether another service has set history.max.bytes (limits.lua).
local function is_size_recorded(time)
  local ends = string.match(redis.call('HGET', state, 'limits') or '', '^%d+ %d+ %d+ %d+ %d+ (%d+)$')
  return ends and ends + 0 > time
end

-- Only refusals show a hidden limit. Each costs a quarter of the history. A small history is not their cause.
local function excess_after_refusal(size, share)
  local refused = tonumber(redis.call('HGET', state, 'refused')) or 0
  if size > refused then redis.pcall('HSET', state, 'refused', string.format('%.0f', size)) end
  return math.min(size / 4, size - math.max(KEPT_WITHOUT_INFO * share, refused / 4))
end

local function cut_for_memory(parts, how)
  if parts.total <= LEAST_BYTES then return 0 end
  local used, most = memory_use()
  if used == false or used and used <= most * 3 / 4 then return 0 end
  local function beyond(size, allowance) return size - math.max(LEAST_BYTES, allowance * how.share) end
  local function lacking(part) return used and used - most * (1 - part) or math.huge end

  local spared = beyond(bytes_upto(parts, read_spared()), used and most / 8 or KEPT_WITHOUT_INFO)
  local upto = cut_for(parts, math.min(lacking(1 / 8), spared))
  local excess = used and beyond(parts.total, most / 4) or
      how.is_full and excess_after_refusal(parts.total, how.share) or 0
  if excess <= 0 or not how.shrinks or is_size_recorded(how.time) then return upto end
  upto = math.max(upto, math.min(how.read(), cut_for(parts, math.min(lacking(1 / 4), excess))))

  -- Other unread events go only after a refusal.
  return math.max(upto, how.is_full and used and cut_for(parts, math.min(lacking(1 / 8), excess)) or 0)
end
