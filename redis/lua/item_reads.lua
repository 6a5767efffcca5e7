-- Operations that describe work queues. They change only the item index. Their outcome is 'behind' if the index needs more
-- maintenance, and 'stale' if the user or server cannot write to it.

local function may_write() return type(try('HDEL', data, '')) == 'number' end

-- index_problem returns an outcome unless the index is valid for the names that start with name.
local function index_problem(name)
	if load_index() then return nil end
	if may_write() then return not catch_up() and 'behind' or nil end
	local changed = false
	local item, claim, after = replay_logs(function(queue) changed = changed or starts(queue .. '%00', name) end)
	if changed or not item or '!' .. item .. ' ' .. claim .. ' ' .. after ~= latest_checkpoint() then return 'stale' end
end

-- count_problem starts a rebuild, and returns an outcome, if items or claims were edited without a log record.
local function count_problem(queue)
	if count_prefix(item_index, '+' .. queue .. ' ') == count_prefix(index, 'item ' .. queue .. '%00')
		and count_prefix(item_index, '+' .. queue .. ' c') <= count_prefix(index, 'claim ' .. queue .. '%00') then
		return nil
	end
	if not may_write() then return 'stale' end
	discard_index()
	return 'behind'
end

-- sample_claims returns a random page of a queue's claims, which may include its pause. Repeated calls cover all claims.
local function sample_claims(start, total)
	local size = 64
	local offset = micros % 9973 % math.ceil(total / size) * size
	local first = call('ZLEXCOUNT', index, '-', '(' .. start) + offset
	return call('ZRANGE', index, first, first + math.min(size, total - offset) - 1)
end

-- peek_items returns the sessions' expiries, whether an item may be ready, the first due time, whether there are claims, the
-- pause and the clock.
local function peek_items(queue)
	local problem = index_problem(queue .. '%00') or count_problem(queue)
	if problem == 'stale' then return {problem} end
	local start, claims = '+' .. queue .. ' ', 'claim ' .. queue .. '%00'
	local slot = call('ZRANGEBYLEX', item_index, '[' .. start .. 'r', '(' .. start .. 'x', 'LIMIT', '0', '1')[1]
	local due = slot and match(slot, '^w([%d.]+)', #start + 1)
	local pause, total = get_row(claims .. ' '), count_prefix(index, claims)
	local over, check = check_sessions()
	if total > 0 then
		local members = sample_claims(claims, total)
		for i, row in ipairs(call('HMGET', data, unpack(members))) do
			if row then check(members[i], row) end
		end
	end
	return {'ok', over, (problem or slot and not due) and 1 or 0, due or '', total > (pause and 1 or 0) and 1 or 0, pause or '', micros}
end

-- oldest_ready returns the ID of the ready item with the lowest position. It considers only a page of priorities, and a page
-- of the items that are due but still waiting.
local function oldest_ready(start, due_end)
	local slots, from = call('ZRANGEBYLEX', item_index, '[' .. start .. 'w', due_end, 'LIMIT', 0, PAGE), '(' .. start .. 's'
	for _ = 1, PAGE do -- the lowest priorities wait longest
		local last = call('ZREVRANGEBYLEX', item_index, from, '[' .. start .. 'r', 'LIMIT', '0', '1')[1]
		if not last then break end
		local priority = sub(match(last, '^%S+ %S+'), 1, -17)
		slots[#slots + 1], from = first_with_prefix(item_index, priority), '(' .. priority
	end
	local oldest, lowest = ' ', math.huge
	for _, slot in ipairs(slots) do
		local rank, id = match(slot, '^%S+ (%S+) (.*)$')
		local position = tonumber(sub(rank, -16))
		if position < lowest then oldest, lowest = id, position end
	end
	work_left = work_left - #slots
	return oldest
end

-- tally_items counts the items whose names start with name, for a page of queues after a member. It returns where the next
-- page starts, or ''. Each tally starts with the member of the oldest ready item, whose ID may be empty.
local function tally_items(name, due_by, after)
	local problem, tallies = index_problem(name), {}
	if problem then return {problem} end
	repeat
		after = call('ZRANGEBYLEX', index, '(' .. after, '(item ' .. name .. '\255', 'LIMIT', '0', '1')[1] or ''
		local queue = split_member(after)
		if queue then
			problem = count_problem(queue)
			if problem then return {problem} end
			local start, items = '+' .. queue .. ' ', 'item ' .. queue .. '%00'
			local due_end = '(' .. start .. 'w' .. due_by .. '\255'
			tallies[#tallies + 1], after = {
				items .. oldest_ready(start, due_end), count_prefix(item_index, start .. 'd'), count_prefix(item_index, start .. 'c'),
				call('ZLEXCOUNT', item_index, due_end, '(' .. start .. 'x'), call('ZLEXCOUNT', item_index, '[' .. start .. 'r', due_end),
			}, items .. '\255'
		end
		work_left = work_left - 4
	until after == '' or work_left <= 0
	return {'ok', tallies, after}
end

-- page_items returns the members and rows of the items between two slots, which lack their "+QUEUE ". It also returns the
-- last slot if more follow.
local function page_items(queue, after, before, limit, headers)
	local problem = index_problem(queue .. '%00') or count_problem(queue)
	if problem then return {problem} end
	local start, rows, bytes = '+' .. queue .. ' ', {}, 0
	local slots = call('ZRANGEBYLEX', item_index, '(' .. start .. after, '(' .. start .. before, 'LIMIT', 0, limit + 1)
	for i, slot in ipairs(slots) do
		if i > tonumber(limit) or bytes > 4 * MAX_BYTES then return {'ok', rows, sub(slots[i - 1], #start + 1)} end
		local member = 'item ' .. queue .. '%00' .. match(slot, '^%S+ %S+ (.*)$')
		local row = get_row(member)
		if row then
			local start_of_row = headers == '1' and match(row, '^%d+ %d+ %d+ ')
			local text = start_of_row and header_text(row, #start_of_row + 1)
			push_pair(rows, member, text and start_of_row .. text .. ',"value":null}' or row)
			bytes = bytes + #row
		end
	end
	return {'ok', rows, ''}
end
