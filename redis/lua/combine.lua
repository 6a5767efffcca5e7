-- Several operations in one script. For each operation, ARGV has its name, the number of its arguments and the arguments.
-- KEYS has the three keys of a lock for each enter and leave.

-- accepts_writes makes a write that changes nothing. It fails on a replica and at maxmemory, where each operation has its own rules.
local function accepts_writes() return type(try('SET', base .. 'none', '', 'XX')) ~= 'table' end

-- run_each returns a reply or an error for each operation.
local function run_each(run)
	if not accepts_writes() then return {'declined'} end
	local replies, i, arguments = {'ok'}, 3, ARGV
	combined = true
	while arguments[i] do
		local last = i + 1 + arguments[i + 1]
		local ok, reply = pcall(run, arguments[i], unpack(arguments, i + 2, last))
		if not ok and type(reply) ~= 'table' then reply = {err = reply} end
		replies[#replies + 1], i = reply, last + 1
	end
	if revision then store_heads() end
	return replies
end

-- combine_registers supports only get and swap, which makes its script quicker to start.
local function combine_registers()
	return run_each(function(name, ...) return name == 'get' and get(...) or swap(...) end)
end

local function combine()
	local k = 0
	return run_each(function(name, ...)
		if name == 'get' then return get(...) elseif name == 'swap' then return swap(...) end
		k = k + 3
		lock_key, note_key, counter_key = KEYS[k], KEYS[k + 1], KEYS[k + 2]
		return name == 'enter' and enter(...) or leave(...)
	end)
end
