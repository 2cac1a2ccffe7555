-- The step of append.lua for a lifetime that is not a plain number: that of a service with an adopted history.ttl, or
-- of a guest. It runs in place, before the first write.
--
--@reads ARGV, latest, state, stream
--@assigns extend_lifetime, keys_ms, mark_ms, max_bytes, max_events

mark_ms, keys_ms = string.match(mark_ms, '^>(%d+) (%d+)$')
if not mark_ms then
  --@include history/includes/append_guest.lua
  mark_ms, max_events, max_bytes, extend_lifetime = guest_retention()
end
