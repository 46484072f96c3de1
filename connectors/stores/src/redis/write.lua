local kind, ttl = ARGV[1], ARGV[2]

local function write(key, first, last)
  if last < first then
    return redis.call('DEL', key)
  elseif kind == 'string' then
    redis.call('SET', key, ARGV[first])
  else
    -- A full server refuses only a script's first write, and never a DEL.
    redis.call('HSET', key, '', '')
    redis.call('DEL', key)
    for at = first, last, 1000 do
      redis.call('HSET', key, unpack(ARGV, at, math.min(at + 999, last)))
    end
  end
  if ttl ~= '0' then redis.call('PEXPIRE', key, ttl) end
end

local wrong, at = {}, 3
for i, key in ipairs(KEYS) do
  local found = redis.call('TYPE', key).ok
  local last = at + ARGV[at]
  wrong[i] = found ~= 'none' and found ~= kind and found
  if not wrong[i] then write(key, at + 1, last) end
  at = last + 1
end
return wrong
