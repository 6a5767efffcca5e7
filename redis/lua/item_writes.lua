-- Operations that add, claim and acknowledge work queue items. They log the same changes as swap, enter and complete, but
-- send one command per key for a whole batch.

-- begin_items is like begin, but returns whether the item index is current, and a list with the fields from index 2.
local function begin_items(...)
	local fields = {begin('item', 'log:claim', ...)}
	return open_index(heads.item, fields[1]), fields
end

local function push_pair(list, first, second)
	local n = #list
	list[n + 1], list[n + 2] = first, second
end

local function hint_queue(queue, text) try('PUBLISH', '{hints}' .. prefix .. queue, text) end

-- log_batch is like log, but takes the change's ID, and leaves the upkeep of the log to the first change of a batch.
local function log_batch(first, space, id, member, kind, replaces, row)
	if first then return log(member, kind, replaces, row) end
	call('XADD', base .. 'log:' .. space, id, 'previous', heads[space], 'member', member, 'change', kind .. ' ' .. clock .. ' ' .. replaces .. ' ' .. row)
	heads[space] = id
end

-- log_item logs the new row of an item.
local function log_item(first, id, member, replaces, row)
	local header_size = #revision + #clock + 4
	local large = #row - header_size > {max_logged_value}
	log_batch(first, 'item', id, member, large and 'large' or 'put', replaces, large and sub(row, 1, header_size) or row)
end

-- create_items takes a member and a value for each item. It returns their versions, which are 0 for existing items, and the time.
local function create_items(queue, quiet, expiry, ...)
	if request_expired(expiry) then return {'expired'} end
	local items = {...}
	local current, fields = begin_items(items[1])
	local unclaimed = items[3] and not first_with_prefix(index, 'claim ' .. queue .. '%00')
	local created, rows, members, added = {}, {}, {}, {}
	for i = 1, #items, 2 do
		local member, exists = items[i], fields[2]
		if i > 1 then exists = call('HGET', data, member) end
		created[#created + 1] = 0
		if not exists then
			if rows[1] then begin() end
			created[#created] = tonumber(revision)
			local row = revision .. ' ' .. clock .. ' 0 ' .. items[i + 1]
			log_item(not rows[1], revision .. '-0', member, '0', row)
			push_pair(rows, member, row)
			push_pair(members, '0', member)
			if current then add_slot(added, queue, sub(member, #queue + 9), row, unclaimed) end
		end
	end
	if not rows[1] then return fail('ok', created, micros) end
	call('ZADD', index, unpack(members))
	store_heads(unpack(rows))
	if quiet ~= '1' or first_with_prefix(index, 'turn ' .. queue .. ' ') and not (current and first_with_prefix(item_index, '+' .. queue .. ' r')) then
		hint_queue(queue, '+')
	end
	if current then save_index({}, added) else catch_up() end
	return {'ok', created, micros}
end

-- create_item is swap for an item that must not exist.
local function create_item(member, _, quiet, _, expiry, value)
	local reply = create_items(sub(member, 6, find(member, '%00', 1, true) - 1), quiet, expiry, member, value)
	if reply[1] == 'expired' then return reply end
	if reply.err or reply[2][1] == 0 then return fail('conflict', call('HGET', data, member) or '') end
	return {'ok', tonumber(revision), micros}
end

-- swap_items takes a member, a version, an in-place flag and a value for each item. It stops where batch.InOrder does.
local function swap_items(quiet, expiry, ...)
	if request_expired(expiry) then return {'expired'} end
	if not accepts_writes() then return {'declined'} end
	local swaps, applied, blocked = {...}, {}, false
	for i = 1, #swaps, 4 do
		if blocked and swaps[i + 2] ~= '1' then break end
		local old = get_row(swaps[i])
		local matches = version_of(old) == swaps[i + 1]
		if matches then
			begin('item')
			write(swaps[i], old, swaps[i + 3], quiet, '0')
		end
		applied[#applied + 1], blocked = matches and 1 or 0, blocked or not matches and swaps[i + 1] ~= '0'
	end
	if revision then store_heads() end
	return {'ok', applied}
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

-- claimed_members returns the members of each item and its claim. claims has the member and ID of each claim, and the version of
-- its item.
local function claimed_members(claims)
	local members = {nil, nil, nil, nil, nil}
	for i = 1, #claims, 3 do push_pair(members, 'item' .. sub(claims[i], 6, -17), claims[i]) end
	return members
end

-- remove_items deletes the items that match, and their claims. rows is from begin_items. It returns a flag for each item, the
-- slots that the caller must remove, or nil if nothing matched, and whether those are all.
local function remove_items(queue, claims, members, rows)
	local completed, seen, deleted, refs, removed, exact = {}, {}, {nil, nil, nil}, {}, {nil, nil, nil, nil}, true
	local tombstone = revision .. ' ' .. clock .. ' 0 '
	for i = 1, #claims / 3 do
		local register, member, row, entry, version = members[2 * i - 1], members[2 * i], rows[2 * i], rows[2 * i + 1], claims[3 * i]
		completed[i] = row and not seen[register] and match(row, '^%d+') == version and 1 or 0
		if completed[i] == 1 then
			log_batch(not deleted[1], 'item', deleted[1] and format('%s-%d', revision, #deleted), register, 'delete', version, tombstone)
			seen[register], deleted[#deleted + 1] = true, register
			local header, session, claim = match(entry or '', '^(%d+ %d+ %d+ (%S+) (%S+) %S* %d+ %S* )')
			if claim == claims[3 * i - 1] then
				logged = #deleted
				log_batch(not refs[1], 'claim', refs[1] and format('%s-%d', revision, logged), member, 'delete', '0', header)
				deleted[#deleted + 1], refs[#refs + 1] = member, reference(session, claim) .. member
				local id = sub(register, #queue + 9)
				push_pair(removed, '+' .. queue .. ' c ' .. id, find(row, ',"dead":"', 1, true) and '+' .. queue .. ' d ' .. id)
				exact = exact and id ~= ' '
			else
				exact = false -- the item may have any slot
			end
		end
	end
	if not deleted[1] then return completed, nil, true end
	call('HDEL', data, unpack(deleted))
	for _, ref in ipairs(refs) do deleted[#deleted + 1] = ref end
	call('ZREM', index, unpack(deleted))
	return completed, removed, exact
end

-- complete_items takes the arguments of claimed_members.
local function complete_items(queue, quiet, ...)
	local refusal = replica_error()
	if refusal then return refusal end
	local claims = {...}
	local members = claimed_members(claims)
	local current, rows = begin_items(unpack(members))
	local completed, removed, exact = remove_items(queue, claims, members, rows)
	if not removed then return {'ok', completed} end
	store_heads()
	if current and exact then save_index(removed, {}) else catch_up() end
	if quiet ~= '1' then hint_queue(queue, '{progress}') end
	return {'ok', completed}
end

-- taken_before returns the reply to a repeated take_items.
local function taken_before(session, request, completions)
	local reply = {'ok', {}}
	for i = 1, completions do reply[2][i] = 0 end
	for n = 1, {max_take} do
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

-- take_items also does the work of complete_items, whose list of claims follows its own arguments. It returns the same flags,
-- followed by the number, member and creation time of each new claim, and the row of its item.
local function take_items(session, lane, sequence, queue, limit, due_by, request, value, quiet, until_micros, ...)
	local refusal = replica_error()
	if refusal then return refusal end
	lane = '~' .. session .. ' ' .. lane
	local claims = {...}
	local wanted = claimed_members(claims)
	local last = #wanted + 3
	wanted[last - 2], wanted[last - 1], wanted[last] = '~' .. session, lane, 'claim ' .. queue .. '%00 '
	local current, fields = begin_items(unpack(wanted))
	local session_row, highest, pause = unpack(fields, last - 1)
	if not live_session(session_row) then return claims[1] and complete_items(queue, quiet, ...) or {'over'} end
	if highest and tonumber(highest) >= tonumber(sequence) then return taken_before(session, request, #claims / 3) end
	local item_head, claim_head = heads.item, heads.claim
	local completed, vacated, exact = {}, nil, true
	if claims[1] then completed, vacated, exact = remove_items(queue, claims, wanted, fields) end
	current = current and exact or catch_up()
	local start = '+' .. queue .. ' '
	local late = until_micros ~= '0' and micros > tonumber(until_micros)
	local slots = current and not pause and not late and promote_due(start, due_by)
		and call('ZRANGEBYLEX', item_index, '[' .. start .. 'r', '(' .. start .. 's', 'LIMIT', '0', limit) or {}

	-- The lists start with room for one item, because growing a table is slow.
	local reply, rows, members = {'ok', completed, nil, nil, nil, nil}, {lane, sequence, nil, nil, nil, nil}, {nil, nil, nil, nil}
	local removed, added, n, bytes = vacated or {nil, nil}, {nil, nil}, 0, 0
	for i = 1, #slots do
		local slot = slots[i]
		local rank_end = find(slot, ' ', #start + 1, true)
		local id = sub(slot, rank_end + 1)
		local register = 'item ' .. queue .. '%00' .. id
		local row = call('HGET', data, register) or ''
		local version, value_at = match(row, '^(%d+) %d+ %d+ ()')
		if version then
			if n > 0 or vacated then begin() end
			n = n + 1
			local claim, member = format('%s.%d', request, n), 'claim ' .. queue .. '%00' .. id .. sub('000000000000000', #revision) .. revision
			local entry = revision .. ' ' .. clock .. ' 0 ' .. session .. ' ' .. claim .. '  0  ' .. value
			log_batch(heads.claim == claim_head, 'claim', revision .. '-0', member, 'put', '0', entry)
			logged = 1
			push_pair(rows, member, entry)
			local text = header_text(row, value_at)
			if text and not header_field(text, ',"first":') and not header_field(text, ',"attempts":') then
				row = revision .. ' ' .. clock .. ' 0 ' .. text .. ',"first":' .. version .. ',"attempts":1' .. sub(row, value_at + #text)
				log_item(heads.item == item_head, revision .. '-1', register, version, row)
				push_pair(rows, register, row)
			end
			local due = text and header_field(text, ',"due":')
			push_pair(removed, slot, pointer_for(queue, id, version, sub(slot, #start + 2, rank_end - 1), due and due_key(due)))
			local k = 4 * n
			members[k - 3], members[k - 2], members[k - 1], members[k] = '0', member, '0', reference(session, claim) .. member
			reply[k - 1], reply[k], reply[k + 1], reply[k + 2] = n, member, clock, row
			added[2 * n - 1], added[2 * n] = '0', start .. 'c ' .. id
		else -- the row was edited without a log record
			call('ZREM', item_index, slot)
			reindex(queue, id, '0')
		end
		bytes = bytes + #row
		if bytes > 4 * MAX_BYTES then break end
	end
	if n == 0 and not vacated then
		call('HSET', data, lane, sequence)
		return reply
	end
	if n > 0 then call('ZADD', index, unpack(members)) end
	store_heads(unpack(rows))
	if current then save_index(removed, added) end
	if quiet ~= '1' then hint_queue(queue, '{progress}') end
	return reply
end
