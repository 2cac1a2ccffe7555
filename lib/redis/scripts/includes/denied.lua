-- name_denial(message, command): the error of a redis.pcall(). Before 7.2, Redis does not name a denied command, and
-- only the errors of redis.call() have the line from which denial.c derives it.

local function name_denial(message, command)
  if not string.find(message, "can't run this command", 1, true) then return message end
  return 'ERR ACL failure in script: the user needs +' .. command
end
