-- Operations on registers.

local function version_of(row) return row and match(row, '^%d+') or '0' end

-- timer returns the member of the expiring index that schedules the end of a register's version.
local function timer(member, version, deadline) return '@' .. sub('00000000000000', #deadline) .. deadline .. ' ' .. version .. ' ' .. member end

-- timer_of returns the timer of a register's row, or nil.
local function timer_of(member, row)
	local version, deadline = match(row or '', '^(%d+) %d+ ([1-9]%d*) ')
	return version and timer(member, version, deadline)
end

-- store_rate replaces the row of a rate limiter, which has its own key so that it can expire.
local function store_rate(member, old, row, deadline)
	local old_timer = timer_of(member, old)
	if old_timer and deadline ~= '0' then
		call('ZREM', expiring, old_timer)
	elseif old_timer then
		call('ZREM', expiring, old_timer, member)
	elseif old and (deadline ~= '0' or not row) then
		call('ZREM', index, member)
	end
	if not row then
		call('DEL', base .. member)
	elseif deadline == '0' then
		call('SET', base .. member, row)
		call('ZADD', index, '0', member)
	else
		call('SET', base .. member, row, 'PXAT', deadline)
		call('ZADD', expiring, '0', member, '0', timer(member, revision, deadline))
		if call('PTTL', expiring) < deadline - now + RETENTION then call('PEXPIREAT', expiring, deadline + RETENTION + 1000) end
	end
end

-- write replaces a register's row, which may be nil. A nil value deletes the register.
local function write(member, old, value, quiet, ttl)
	if not old and not value then return end
	local replaces = version_of(old)
	local deadline = value and ttl ~= '0' and is_rate(member) and decimal(now + 1 + ttl) or '0'
	local header = revision .. ' ' .. clock .. ' ' .. deadline .. ' '
	local row = value and header .. value
	if not value then
		log(member, 'delete', replaces, header)
	elseif #value > tonumber('{max_logged_value}') then
		log(member, 'large', replaces, header)
	else
		log(member, 'put', replaces, row)
	end
	if is_rate(member) then
		store_rate(member, old, row, deadline)
	elseif row then
		call('HSET', data, member, row)
		if not old then call('ZADD', index, '0', member) end
	else
		call('HDEL', data, member)
		call('ZREM', index, member)
	end
	if quiet ~= '1' then hint(member, old and '-' .. replaces or '+') end
end

local function swap(member, version, quiet, ttl, expiry, value)
	if request_expired(expiry) then return {'expired'} end
	local old = get_row(member)
	-- At maxmemory, a worker can still record a failed attempt, which adds little to its item. An operator can still write
	-- the freezes and the audit log, which are one register each. A Once can still record an operation that has run, and
	-- delete its expired records.
	local space = match(member, '^%S*')
	local bounded = not value or space == 'freeze' or space == 'act' or space == '~record'
		or space == 'once-retention' or old and space == 'item' and #value < #old + 16384
	local refusal = bounded and replica_error()
	if refusal then return refusal end
	if version_of(old) ~= version then return fail('conflict', old or '') end
	begin(space)
	write(member, old, value, quiet, ttl)
	commit()
	return {'ok', tonumber(revision), micros}
end

-- delete takes a member, a version and a quiet flag for each register.
local function delete(...)
	local refusal = replica_error()
	if refusal then return refusal end
	local writes, deleted = {...}, {}
	begin('')
	for i = 1, #writes, 3 do
		local old = get_row(writes[i])
		local matches = version_of(old) == writes[i + 1]
		if matches then write(writes[i], old, nil, writes[i + 2]) end
		deleted[#deleted + 1] = matches and 1 or 0
	end
	commit()
	return {'ok', deleted}
end

-- prune removes a page of expired registers from their index, once no valid cursor needs them, and reports whether more
-- follow.
local function prune()
	local timers = call('ZRANGEBYLEX', expiring, '[@', format('(@%015.0f', now - RETENTION), 'LIMIT', 0, PAGE)
	for _, timer in ipairs(timers) do
		local member = match(timer, '^%S+ %d+ (.*)$')
		call('ZREM', expiring, timer, timer_of(member, get_row(member)) and timer or member)
	end
	return {'ok', #timers == PAGE and 1 or 0}
end
