-- budget: how many more bytes of events this call may read or copy. A script checks it before each event
-- and subtracts the size afterwards, so it gets past at least one event, however large.

local budget = 1048576
