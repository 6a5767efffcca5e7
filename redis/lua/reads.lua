-- Operations that change nothing.

-- MAX_BYTES is the size at which a page of rows ends early.
local MAX_BYTES = 1048576

local function locate(session, member, id)
	if not is_alive(session) then return {'over'} end
	local row = entry_row(member, id)
	if not row then return {'gone'} end
	return {'ok', lock_key and server_id() or '', unpack(position(member, row), 2, 6)}
end

local function get(member) return {'ok', get_row(member) or ''} end

local function count(start) return {'ok', call('ZLEXCOUNT', index, '[' .. start, '(' .. start .. '\255')} end

-- check_sessions returns expiries(), and a function that adds the session of a row if it is over. That covers missing
-- sessions, and those that exceed a page.
local function check_sessions()
	local result, checked = expiries(), {}
	for _, session in ipairs(result[2]) do checked[session] = true end
	return result, function(member, row)
		local session = sub(member, -1) ~= ' ' and session_of(row)
		if session and not checked[session] then
			checked[session] = true
			if not is_alive(session) then table.insert(result[2], session) end
		end
	end
end

-- probe takes a member and an ID for each key, and returns a version and a number of predecessors for each.
local function probe(...)
	local keys, states = {...}, {}
	local over, check = check_sessions()
	for i = 1, #keys, 2 do
		local member, id = keys[i], keys[i + 1]
		local row
		if id == '' then row = get_row(member) else row = entry_row(member, id) end
		states[i], states[i + 1] = row and tonumber(match(row, '^%d+')) or 0, 0
		if row and id ~= '' then
			check(member, row)
			states[i + 1] = call('ZLEXCOUNT', index, '(' .. queue_of(member), '(' .. member)
		end
	end
	return {'ok', over, states}
end

-- spaces_of returns the spaces that a scope covers. The list only grows at its end.
local function spaces_of(space)
	if space ~= '' then return {space} end
	local spaces = {}
	for name in string.gmatch(call('HGET', data, 'spaces') or '', '%S+') do spaces[#spaces + 1] = name end
	return spaces
end

local function head_of(space) return call('HGET', data, 'log:' .. space) or '0-0' end

-- A cursor has the form "SPACE=ID,SPACE=ID,;DEADLINE": the last change that was read in each log, and a position among the
-- deadlines of expiring registers.
local function current_deadline() return format('@%015.0f', now) end

-- skipped_queue returns a bound after all items of a work queue, if member is one of them and the list has " QUEUE%00".
local function skipped_queue(member, list)
	local queue = list ~= '' and match(member, '^item( %S-%%00)')
	return queue and find(list, queue, 1, true) and 'item' .. queue .. '\255'
end

-- read returns a page of the rows whose names start with name, beginning after a member in one of the scope's ranges. It
-- also returns the range of the page's last row, or 0 if no rows follow.
local function read(space, name, only_first, range, after, skipped)
	local cursor, ranges = '', {}
	if space == '' or space == 'rate' then ranges[1] = {expiring, 'rate ' .. name} end
	for _, s in ipairs(spaces_of(space)) do
		cursor = cursor .. s .. '=' .. head_of(s) .. ','
		ranges[#ranges + 1] = {index, s .. ' ' .. name}
	end
	local over, check = check_sessions()
	local rows, left, bytes = {}, only_first == '1' and 2 or PAGE, 0
	local reply = {'ok', over, lease_in_scope(), cursor .. ';' .. current_deadline(), rows, 0, '', lock_key and server_id() or ''}
	for i = tonumber(range), #ranges do
		local key, start = ranges[i][1], ranges[i][2]
		local from = after == '' and '[' .. start or '(' .. after
		after = ''
		while from do
			local members = call('ZRANGEBYLEX', key, from, '(' .. start .. '\255', 'LIMIT', 0, left)
			from = nil
			for _, member in ipairs(members) do
				local queue_end = skipped_queue(member, skipped)
				local row = not queue_end and get_row(member)
				if row then
					check(member, row)
					rows[#rows + 1], rows[#rows + 2], bytes = member, row, bytes + #row
					if only_first == '1' and sub(member, -1) ~= ' ' then return reply end
				end
				left = left - (queue_end and 4 or 1)
				if left <= 0 or bytes > MAX_BYTES then
					reply[6], reply[7] = i, queue_end or member
					return reply
				elseif queue_end then
					from = '(' .. queue_end
					break
				end
			end
		end
	end
	return reply
end

-- changes returns a page of the changes to names that start with name, and whether more follow. If refresh is set, it
-- returns the current row of each changed member instead of the change, or '' for a deleted one.
--
-- Each change names its predecessor, whose ID comes from the clock. If the log was trimmed, or the server has lost writes
-- that the cursor includes, the chain no longer leads from the cursor to the head of the log.
local function changes(space, name, cursor, refresh, skipped)
	local positions, deadline = match(cursor, '^([^;]*);(@%d+.*)$')
	if not positions then return {'outdated'} end
	local seen = {}
	for _, s in ipairs(spaces_of(space)) do seen[s] = '0-0' end
	for s, id in string.gmatch(positions, '([^=,]+)=(%d+%-%d+),') do seen[s] = id end

	local found, left, bytes, more = {}, 4 * PAGE, 0, 0
	cursor = ''
	for s, last in pairs(seen) do
		local head, start = head_of(s), s .. ' ' .. name
		local page = last ~= head and left > 0 and call('XRANGE', base .. 'log:' .. s, '(' .. last, head, 'COUNT', left) or {}
		for _, change in ipairs(page) do
			local previous, member, record = change[2][2], change[2][4], change[2][6]
			if previous ~= last then return {'outdated'} end
			last, left = change[1], left - 1
			if starts(member, start) and not skipped_queue(member, skipped) then
				if refresh == '1' then record = get_row(member) or '' end
				found[#found + 1], bytes = {last, member, record}, bytes + #record
			end
			if bytes > MAX_BYTES then
				left = 0
				break
			end
		end
		if last ~= head then
			if left > 0 then return {'outdated'} end
			more = 1
		end
		cursor = cursor .. s .. '=' .. last .. ','
	end

	local expired, reached = {}, current_deadline()
	if seen.rate and refresh ~= '1' then
		local age = now - match(deadline, '%d+')
		if age < 0 or age > RETENTION then return {'outdated'} end
		local page = call('ZRANGEBYLEX', expiring, '(' .. deadline, '(' .. reached, 'LIMIT', 0, PAGE)
		for _, timer in ipairs(page) do
			if starts(match(timer, '^%S+ %d+ (.*)$'), 'rate ' .. name) then expired[#expired + 1] = timer end
		end
		if #page == PAGE then reached, more = page[PAGE], 1 end
	end
	return {'ok', expiries(), lease_in_scope(), cursor .. ';' .. reached, found, expired, more, micros}
end

-- evicted returns the expiries in a page of the log of locks, and where the next page starts, or ''.
local function evicted(from)
	local page, found = call('XRANGE', base .. 'log:lock', from, '+', 'COUNT', 4 * PAGE), {}
	for _, change in ipairs(page) do
		if starts(change[2][6] or '', 'expire ') then found[#found + 1] = {change[1], change[2][4], change[2][6]} end
	end
	return {'ok', found, #page == 4 * PAGE and '(' .. page[#page][1] or ''}
end

-- undone reports for each revision whether the log of locks skips it or ends before it, so that the server has lost that write.
local function undone(...)
	local results = {}
	for i, revision in ipairs({...}) do
		local later = call('XRANGE', base .. 'log:lock', decimal(revision + 1), '+', 'COUNT', 1)[1]
		results[i] = tonumber(match(later and later[2][2] or head_of('lock'), '^%d+')) < tonumber(revision) and 1 or 0
	end
	return {'ok', results}
end

-- exists reports whether recipes are in use, and fails unless the user may run the commands that reads need.
local function exists()
	expiries()
	call('ZRANGEBYLEX', index, '+', '-')
	call('ZLEXCOUNT', index, '+', '-')
	call('XRANGE', base .. 'log:', '-', '+')
	return {'ok', call('HGET', data, 'revision') and 1 or 0}
end
