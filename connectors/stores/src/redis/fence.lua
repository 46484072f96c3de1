-- Refuses an outdated batch. It takes the last key and the last four arguments.
local fence = table.remove(KEYS)
local token, subtask, number, seconds = unpack(ARGV, #ARGV - 3)

local stored = redis.call('HMGET', fence, 'token', subtask)
local lead = tonumber(token) - tonumber(stored[1] or 0)
if lead < 0 or lead == 0 and tonumber(number) < tonumber(stored[2] or 0) then
  return redis.error_reply('FENCED a later run of the job has taken over')
end

if lead > 0 then redis.call('DEL', fence) end
redis.call('HSET', fence, 'token', token, subtask, number)
redis.call('EXPIRE', fence, seconds)
