-- A group's last member leaves its unstarted entries pending for (gone), so that they keep their place. They have no
-- deliveries, and an idle time above any group.reclaim, so members may claim them at once.
--
-- From Redis 8.6, setting an idle time visits every pending entry with a shorter one. Beside many retries, the entries
-- therefore go to (left) without an idle time.
--
-- RETURNED_IDLE: entries that are idle for this long (ms) and have no deliveries are such entries.

local RETURNED_IDLE = 86400000
