-- Revisions, the change logs and hints. A script that writes calls begin, logs its changes, and calls commit.
--
-- At maxmemory, Redis rejects a script's first write if it may allocate memory, and allows every later one. Scripts that
-- add data therefore start with such a write, and the others, including those of workers, start with replica_error.

local revision -- of the current operation's writes, in decimal
local combined -- the script has several operations, and calls store_heads after the last
local heads, logged, new_spaces = {}, 0, ''

-- begin takes a revision, and returns the given fields of the data hash.
local function begin(space, ...)
	if revision then -- of an earlier operation in this script
		revision, logged = decimal(revision + 1), 0
		if ... then return unpack(call('HMGET', data, ...)) end
		return
	end
	local fields = call('HMGET', data, 'revision', 'log:' .. space, ...)
	local last = tonumber(fields[1]) or 0
	revision = sub(clock, 1, -2)
	if last >= tonumber(revision) then revision = decimal(last + 1) end
	heads[space] = fields[2] or nil
	return unpack(fields, 3)
end

-- log appends a change to the log of the member's space.
local function log(member, kind, replaces, row)
	local space = match(member, '^%S*')
	local key, previous = base .. 'log:' .. space, heads[space] or call('HGET', data, 'log:' .. space)
	-- A scope without a space covers those in the list of spaces, which therefore omits the records of a Once.
	if not previous and space ~= '~record' then new_spaces = new_spaces .. ' ' .. space end
	previous = previous or '0-0'
	local id, record = revision .. (logged == 0 and '-0' or logged == 1 and '-1' or '-' .. logged), kind .. ' ' .. clock .. ' ' .. replaces .. ' ' .. row
	heads[space], logged = id, logged + 1
	local added = try('XADD', key, 'NOMKSTREAM', 'MAXLEN', '~', '{max_changes}', id, 'previous', previous, 'member', member, 'change', record)
	if type(added) ~= 'string' then
		if failed(added, 'equal or smaller') or failed(added, 'WRONGTYPE') then call('DEL', key) end
		call('XADD', key, id, 'previous', previous, 'member', member, 'change', record)
	elseif starts(previous, sub(revision, 1, -6)) then -- the log was trimmed in this second
		return
	end
	call('XTRIM', key, 'MINID', decimal((now - RETENTION) * 100))
	call('PEXPIRE', key, RETENTION + 1000)
end

-- store_heads stores the revision and the heads of the logs, together with the given fields of the data hash.
local function store_heads(...)
	local fields = {'revision', revision, ...}
	for space, id in pairs(heads) do fields[#fields + 1], fields[#fields + 2] = 'log:' .. space, id end
	if new_spaces ~= '' then
		fields[#fields + 1], fields[#fields + 2] = 'spaces', (call('HGET', data, 'spaces') or '') .. new_spaces
	end
	call('HSET', data, unpack(fields))
end

-- commit ends an operation, and stores the given fields of the data hash.
local function commit(...)
	if not combined then
		store_heads(...)
	elseif ... then
		call('HSET', data, ...)
	end
end

-- hint announces a change, unless the user may not publish.
local function hint(member, text)
	local name = match(member, ' (%S*)')
	try('PUBLISH', '{hints}' .. prefix .. sub(name, 1, (find(name, '%00', 1, true) or 0) - 1), text)
end
