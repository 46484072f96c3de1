local kind, ttl = ARGV[1], ARGV[2]

-- The key exists throughout, because a node that is giving its slot away serves only the keys that it has.
local function replace_hash(key, first, last, old)
  local new = {}
  for at = first, last, 2 do new[ARGV[at]] = true end
  for at = first, last, 1000 do
    redis.call('HSET', key, unpack(ARGV, at, math.min(at + 999, last)))
  end
  for _, name in ipairs(old) do
    if not new[name] then redis.call('HDEL', key, name) end
  end
end

local function write(key, first, last, exists)
  if last < first then
    return redis.call('DEL', key)
  elseif kind == 'string' then
    redis.call('SET', key, ARGV[first])
  else
    replace_hash(key, first, last, exists and redis.call('HKEYS', key) or {})
    if exists and ttl == '0' then redis.call('PERSIST', key) end
  end
  if ttl ~= '0' then redis.call('PEXPIRE', key, ttl) end
end

local wrong, at = {}, 3
for i, key in ipairs(KEYS) do
  local found = redis.call('TYPE', key).ok
  local last = at + ARGV[at]
  wrong[i] = found ~= 'none' and found ~= kind and found
  if not wrong[i] then write(key, at + 1, last, found == kind) end
  at = last + 1
end
return wrong
