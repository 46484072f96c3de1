-- Takes keys, each followed by the set in which a reading would have noted it, and their type.
for at = 1, #KEYS, 2 do
  local key = KEYS[at]
  if redis.call('SISMEMBER', KEYS[at + 1], key) == 0 and redis.call('TYPE', key).ok == ARGV[1] then
    redis.call('DEL', key)
  end
end
