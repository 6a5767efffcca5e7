-- The item index orders the items of all work queues. It is derived from the rows, and is a single sorted set in lexical
-- order, so that it cannot be lost or restored in part. It exists only while there are items. Each item has one slot:
--
--   +QUEUE c ID          claimed
--   +QUEUE d ID          dead
--   +QUEUE rRANK ID      ready
--   +QUEUE wDUERANK ID   waiting until a worker finds it due; those that are due directly follow the ready ones
--   +QUEUE x ID          malformed, and listed only so that both indexes have the same count
--
-- ID is the rest of the item's member, including the space. The log reveals only the version that a change has replaced, so
-- a slot that does not follow from the version has a pointer, ">QUEUE IDDUERANK", in which DUE may be empty.
--
-- The first element is the checkpoint, "!ITEM CLAIM AFTER": the last applied change of each log and, during a rebuild, the
-- last member that was added. Releases up to v0.0.3 don't update the index, so scripts replay the logs. After a gap they
-- remove the checkpoint, which makes them clear the index and then refill it, in steps.

local item_index = base .. 'items'
local checkpoint -- as stored, or nil
local work_left = 3 * PAGE -- limits the maintenance in one script; exceeds the changes that one script can log

-- split_member returns the queue and ID in the member of an item or claim, or nil.
local function split_member(member) return match(member, '^%a+ (%S-)%%00(.*)$') end

local function count_prefix(key, start) return call('ZLEXCOUNT', key, '[' .. start, '(' .. start .. '\255') end
local function first_with_prefix(key, start) return call('ZRANGEBYLEX', key, '[' .. start, '(' .. start .. '\255', 'LIMIT', '0', '1')[1] end

local function has_claim(queue, id)
	local start = '(claim ' .. queue .. '%00' .. id
	return neighbor('ZRANGEBYLEX', start, start .. '\255')
end

-- pointer_for returns the pointer of a ready or waiting item, if it needs one.
local function pointer_for(queue, id, version, rank, due)
	return (due or rank ~= default_rank(version)) and '>' .. queue .. ' ' .. id .. (due or '') .. rank or nil
end

-- add_slot appends an item's slot and pointer to the arguments of a ZADD. unclaimed saves the search for a claim.
local function add_slot(added, queue, id, row, unclaimed)
	local state, pointer, version, value_at = 'x', nil, match(row or '', '^(%d+) %d+ %d+ ()')
	if version and sub(id, -1) == ' ' then
		local rank, due, dead = read_header(header_text(row, value_at), version)
		if dead or id == ' ' then
			state = 'd'
		elseif not unclaimed and has_claim(queue, id) then
			state = 'c'
		else
			state, pointer = due and 'w' .. due .. rank or 'r' .. rank, pointer_for(queue, id, version, rank, due)
		end
	end
	local n = #added
	added[n + 1], added[n + 2] = '0', '+' .. queue .. ' ' .. state .. ' ' .. id
	if pointer then added[n + 3], added[n + 4] = '0', pointer end
end

-- fetch_item returns an item's row, and counts the read as maintenance.
local function fetch_item(queue, id)
	local row = call('HGET', data, 'item ' .. queue .. '%00' .. id)
	work_left = work_left - (row and #row / 8192 or 0)
	return row
end

-- reindex gives an item the slot that its current row and claims require. replaced is an earlier version, or '0'.
local function reindex(queue, id, replaced)
	local row, start, tail = fetch_item(queue, id), '+' .. queue .. ' ', ' ' .. id
	local stale = {
		start .. 'c' .. tail, start .. 'd' .. tail, start .. 'x' .. tail,
		start .. 'r' .. default_rank(replaced) .. tail, start .. 'r' .. default_rank(version_of(row)) .. tail,
	}
	local pointer = first_with_prefix(item_index, '>' .. queue .. tail)
	if pointer then
		local due, rank = match(pointer, ' ([%d.]*)(%a%d+)$')
		stale[6], stale[7], stale[8] = pointer, start .. 'r' .. rank .. tail, start .. 'w' .. due .. rank .. tail
	end
	call('ZREM', item_index, unpack(stale))
	if row then
		local added = {}
		add_slot(added, queue, id, row)
		call('ZADD', item_index, unpack(added))
	end
end

-- latest_checkpoint returns the checkpoint of an index that is current.
local function latest_checkpoint() return '!' .. (heads.item or '0-0') .. ' ' .. (heads.claim or '0-0') .. ' ' end

-- open_index reads the checkpoint, given the stored heads of the logs, and reports whether the index is current.
local function open_index(item_head, claim_head)
	heads.item, heads.claim = item_head or nil, claim_head or nil
	checkpoint = call('ZRANGE', item_index, '0', '0')[1]
	if not checkpoint then return not first_with_prefix(index, 'item ') end
	if sub(checkpoint, 1, 1) ~= '!' then checkpoint = nil end
	return checkpoint == latest_checkpoint()
end

local function load_index() return open_index(unpack(call('HMGET', data, 'log:item', 'log:claim'))) end

-- save_index removes and adds elements, and replaces the checkpoint, by default with the latest one.
local function save_index(removed, added, reached)
	local latest = latest_checkpoint()
	removed[#removed + 1], checkpoint = checkpoint, reached or latest
	if removed[1] then call('ZREM', item_index, unpack(removed)) end
	if added[1] or checkpoint ~= latest or call('ZRANGE', item_index, '0', '0')[1] or first_with_prefix(index, 'item ') then
		call('ZADD', item_index, '0', checkpoint, unpack(added))
	else
		checkpoint = nil
	end
end

-- discard_index starts a rebuild.
local function discard_index()
	if checkpoint then call('ZREM', item_index, checkpoint) end
	checkpoint = nil
end

-- replay_log calls apply for the changes after last, and returns the last one that it reached, or nil if the log has a gap.
local function replay_log(space, last, apply)
	local head = heads[space] or '0-0'
	while last ~= head and work_left > 0 do
		local page = try('XRANGE', base .. 'log:' .. space, '(' .. last, head, 'COUNT', '64')
		if not page[1] then return nil end
		for _, change in ipairs(page) do
			if change[2][2] ~= last then return nil end
			local queue, id = split_member(change[2][4])
			if queue then apply(queue, match(id, '^%S* '), match(change[2][6], '^%a+ %d+ (%d+)')) end
			last, work_left = change[1], work_left - 1
			if work_left <= 0 then break end
		end
	end
	return last
end

-- replay_logs returns the three parts of the checkpoint that it reached, or nil if the index must be rebuilt.
local function replay_logs(apply)
	local item, claim, after = match(checkpoint or '', '^!(%S+) (%S+) (.*)$')
	item = item and replay_log('item', item, apply)
	claim = item and replay_log('claim', claim, apply)
	return claim and item, claim, after
end

-- clear_index removes a page of elements, and reports whether it was the last. DEL would block the server.
local function clear_index()
	local page = call('ZRANGE', item_index, 0, 16 * PAGE - 1)
	if page[1] then call('ZREM', item_index, unpack(page)) end
	return #page < 16 * PAGE
end

-- fill_index collects the slots of the items after a member. It returns the last member, or '' if none follows.
local function fill_index(added, after)
	for _, member in ipairs(call('ZRANGEBYLEX', index, '(' .. after, '(item \255', 'LIMIT', 0, 3 * PAGE + 1)) do
		if work_left <= 0 then return after end
		local queue, id = split_member(member)
		if queue then add_slot(added, queue, id, fetch_item(queue, id)) end
		after, work_left = member, work_left - 1
	end
	return ''
end

-- catch_up does one step of maintenance, and reports whether the index is then current. The script must have written
-- before, so that it can continue at maxmemory.
local function catch_up()
	local added, item, claim, after = {}, replay_logs(function(...) reindex(...) end)
	if not item then
		discard_index()
		if not clear_index() then return false end
		item, claim, after = heads.item or '0-0', heads.claim or '0-0', 'item '
	end
	if after ~= '' then after = fill_index(added, after) end
	local reached = '!' .. item .. ' ' .. claim .. ' ' .. after
	save_index({}, added, reached)
	return reached == latest_checkpoint()
end

-- indexed updates the index after an operation that may have changed items or claims, and returns the operation's reply.
local function indexed(reply)
	if logged > 0 and (heads.item or heads.claim) and not load_index() then catch_up() end
	return reply
end
