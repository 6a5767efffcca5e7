-- Operations that add, claim and acknowledge work queue items. They log the same changes as swap, enter and complete, but
-- send one command per key for a whole batch.

-- begin_items is like begin, but first returns whether the item index is current, and then the fields as a list.
local function begin_items(...)
	local fields = {begin('item', 'log:claim', ...)}
	return open_index(heads.item, table.remove(fields, 1)), fields
end

local function push_pair(list, first, second)
	local n = #list
	list[n + 1], list[n + 2] = first, second
end

-- log_item logs a new value of an item, and returns its row.
local function log_item(member, replaces, value)
	local header = revision .. ' ' .. clock .. ' 0 '
	local row = header .. value
	if #value > tonumber('{max_logged_value}') then log(member, 'large', replaces, header) else log(member, 'put', replaces, row) end
	return row
end

-- create_items takes a member and a value for each item.
local function create_items(queue, quiet, ...)
	local items, current = {...}, begin_items()
	local created, rows, members, added = {}, {}, {}, {}
	for i = 1, #items, 2 do
		local member = items[i]
		local exists = call('HGET', data, member)
		created[#created + 1] = exists and 0 or 1
		if not exists then
			if rows[1] then begin() end
			local row = log_item(member, '0', items[i + 1])
			push_pair(rows, member, row)
			push_pair(members, '0', member)
			if current then add_slot(added, queue, sub(member, #queue + 9), row) end
		end
	end
	if not rows[1] then return fail('ok', created) end
	call('ZADD', index, unpack(members))
	commit(unpack(rows))
	if quiet ~= '1' or first_with_prefix(index, 'turn ' .. queue .. ' ') and not (current and first_with_prefix(item_index, '+' .. queue .. ' r')) then
		hint(rows[1], '+')
	end
	if current then save_index({}, added) else catch_up() end
	return {'ok', created}
end

-- create_item is swap for an item that must not exist.
local function create_item(member, _, quiet, _, value)
	local reply = create_items((split_member(member)), quiet, member, value)
	if reply.err or reply[2][1] == 0 then return fail('conflict', get_row(member) or '') end
	return {'ok', tonumber(revision), micros}
end

-- promote_due makes a page of due items ready, and reports whether it was the last. Their pointers stay valid.
local function promote_due(start, due_by)
	local slots, ready = call('ZRANGEBYLEX', item_index, '[' .. start .. 'w', '(' .. start .. 'w' .. due_by .. '\255', 'LIMIT', '0', '1024'), {}
	if not slots[1] then return true end
	for _, slot in ipairs(slots) do push_pair(ready, '0', start .. 'r' .. sub(slot, #start + #due_by + 2)) end
	call('ZREM', item_index, unpack(slots))
	call('ZADD', item_index, unpack(ready))
	return #slots < 1024
end

-- taken_before returns the reply to a repeated take_items.
local function taken_before(session, request, limit)
	local reply = {'ok'}
	for n = 1, tonumber(limit) do
		local id = request .. '.' .. n
		local member = referenced(first_with_prefix(index, reference(session, id)) or '')
		local row = member and entry_row(member, id)
		if row then
			push_pair(reply, n, member)
			push_pair(reply, match(row, '^%d+ (%d+)'), get_row('item' .. sub(member, 6, -17)) or '')
		end
	end
	return reply
end

-- take_items returns the number, member and creation time of each claim, and the row of its item.
local function take_items(session, lane, sequence, queue, limit, due_by, request, value, quiet)
	local refusal = replica_error()
	if refusal then return refusal end
	lane = '~' .. session .. ' ' .. lane
	local current, fields = begin_items('~' .. session, lane, 'claim ' .. queue .. '%00 ')
	if not live_session(fields[1]) then return {'over'} end
	if fields[2] and tonumber(fields[2]) >= tonumber(sequence) then return taken_before(session, request, limit) end
	local start = '+' .. queue .. ' '
	local slots = (current or catch_up()) and not fields[3] and promote_due(start, due_by)
		and call('ZRANGEBYLEX', item_index, '[' .. start .. 'r', '(' .. start .. 's', 'LIMIT', '0', limit) or {}

	local reply, rows, members, removed, added, n, bytes = {'ok'}, {lane, sequence}, {}, {}, {}, 0, 0
	for _, slot in ipairs(slots) do
		local id = sub(slot, find(slot, ' ', #start + 1, true) + 1)
		local register = 'item ' .. queue .. '%00' .. id
		local row = call('HGET', data, register) or ''
		local version, value_at = match(row, '^(%d+) %d+ %d+ ()')
		local rank, due, dead, fresh = read_header(row, version or '0')
		if not version or dead or has_claim(queue, id) then -- the data was edited without a log record
			call('ZREM', item_index, slot)
			reindex(queue, id, '0')
		else
			if n > 0 then begin() end
			n = n + 1
			local claim, member = format('%s.%d', request, n), 'claim ' .. queue .. '%00' .. id .. padded(revision, 16)
			local entry = revision .. ' ' .. clock .. ' 0 ' .. session .. ' ' .. claim .. '  0  ' .. value
			log(member, 'put', '0', entry)
			push_pair(rows, member, entry)
			if fresh then
				row = log_item(register, version, sub(fresh, value_at) .. ',"first":' .. version .. ',"attempts":1' .. sub(row, #fresh + 1))
				push_pair(rows, register, row)
			end
			push_pair(members, '0', member)
			push_pair(members, '0', reference(session, claim) .. member)
			push_pair(removed, slot, pointer_for(queue, id, version, rank, due))
			push_pair(added, '0', start .. 'c ' .. id)
			push_pair(reply, n, member)
			push_pair(reply, clock, row)
		end
		bytes = bytes + #row
		if bytes > 4 * MAX_BYTES then break end
	end
	if n == 0 then
		call('HSET', data, lane, sequence)
		return reply
	end
	call('ZADD', index, unpack(members))
	commit(unpack(rows))
	save_index(removed, added)
	if quiet ~= '1' then hint(' ' .. queue, '{progress}') end
	return reply
end

-- complete_items takes the member and ID of each claim, and the version of its item.
local function complete_items(queue, quiet, ...)
	local refusal = replica_error()
	if refusal then return refusal end
	local claims, members = {...}, {}
	for i = 1, #claims, 3 do push_pair(members, 'item' .. sub(claims[i], 6, -17), claims[i]) end
	local current, rows = begin_items(unpack(members))
	local completed, seen, deleted, refs, removed = {}, {}, {}, {}, {}
	for i = 1, #claims / 3 do
		local register, member, row, version = members[2 * i - 1], members[2 * i], rows[2 * i - 1], claims[3 * i]
		completed[i] = row and not seen[register] and version_of(row) == version and 1 or 0
		if completed[i] == 1 then
			if deleted[1] then begin() end
			log(register, 'delete', version, revision .. ' ' .. clock .. ' 0 ')
			seen[register], deleted[#deleted + 1] = true, register
			local header, session, claim = match(rows[2 * i] or '', '^(%d+ %d+ %d+ (%S+) (%S+) %S* %d+ %S* )')
			if claim == claims[3 * i - 1] then
				log(member, 'delete', '0', header)
				deleted[#deleted + 1], refs[#refs + 1] = member, reference(session, claim) .. member
				local id = sub(register, #queue + 9)
				push_pair(removed, '+' .. queue .. ' c ' .. id, '+' .. queue .. ' d ' .. id)
			else
				current = false -- the item may have any slot
			end
		end
	end
	if not deleted[1] then return {'ok', completed} end
	call('HDEL', data, unpack(deleted))
	for _, ref in ipairs(refs) do deleted[#deleted + 1] = ref end
	call('ZREM', index, unpack(deleted))
	commit()
	if current then save_index(removed, {}) else catch_up() end
	if quiet ~= '1' then hint(' ' .. queue, '{progress}') end
	return {'ok', completed}
end
