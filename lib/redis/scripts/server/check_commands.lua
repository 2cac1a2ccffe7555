-- Lists the commands that the server lacks. Its error for an unknown command in a script does not name the command.
--
-- ARGV   names of commands
-- reply  those that are missing

local missing = {}
for _, name in ipairs(ARGV) do
  local answer = redis.pcall(name)
  if type(answer) == 'table' and string.find(answer.err or '', '[Uu]nknown .*command') then
    missing[#missing + 1] = name
  end
end
return missing
