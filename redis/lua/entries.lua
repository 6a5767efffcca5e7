-- Operations on sessions and their entries.

-- reference returns the start of the index member that lists an entry under its session. The length makes a session's
-- entries sort by age.
local function reference(session, id) return format('~%s %03d%s ', session, #id, id) end
local function referenced(ref) return match(ref, '^%S+ %S+ (.+)$') end

local function save_session(session, ttl, expires, horizon)
	call('HSET', data, '~' .. session, format('%.0f %.0f %.0f', ttl, expires, horizon))
	call('ZADD', sessions, expires, session)
end

-- check_commands fails unless the user may run the commands that writes need, because a script that fails halfway is not
-- rolled back. It changes nothing.
local function check_commands()
	local none = base .. 'none'
	call('ZADD', none, 'XX', 0, '')
	call('XADD', none, 'NOMKSTREAM', '*', '', '')
	call('SET', none, '', 'XX')
	call('XTRIM', none, 'MINID', 0)
	call('ZRANGE', none, 0, 0)
	call('ZRANGEBYLEX', none, '+', '-')
	call('ZREVRANGEBYLEX', none, '-', '+')
	call('ZREM', none, '')
	call('HDEL', none, '')
	call('PEXPIRE', none, 1)
	call('PEXPIREAT', none, 1)
	call('GET', none)
	call('DEL', none)
end

-- create creates the data hash, which marks the prefix as one that uses recipes.
local function create()
	check_commands()
	begin('')
	commit()
	return {'ok'}
end

-- open works at maxmemory, because a worker needs a session to drain a queue.
local function open(session, ttl)
	local refusal = replica_error()
	if refusal then return refusal end
	check_commands()
	if not begin('', '~' .. session) then
		save_session(session, ttl, now + 1 + ttl, now + 1 + ttl)
		call('ZADD', index, '0', '~' .. session .. ' ')
		commit()
	end
	return {'ok', server_id()}
end

-- renew extends the leases of a page of the session's entries to the target time, and after the last page the session
-- itself. The first page sets the target, and stores it as the session's horizon for entries that join in the meantime.
local function renew(session, ttl, after, target)
	local refusal = replica_error()
	if refusal then return refusal end
	local left, expires, horizon = live_session(call('HGET', data, '~' .. session))
	local own = '~' .. session .. ' '
	local refs = call('ZRANGEBYLEX', index, after == '' and '[' .. own or '(' .. after, '(' .. own .. '\255', 'LIMIT', 0, PAGE)
	if not left or after == '' and refs[1] ~= own then return {'over'} end
	target = after == '' and now + 1 + ttl or tonumber(target)
	local limit = now + 1 + left -- exceeded if the clock was set back
	expires, horizon = math.min(expires, limit), math.max(math.min(horizon, limit), target)
	local lost, owned = {}, {}
	for _, ref in ipairs(refs) do
		local id, member = match(ref, '^%S+ %d%d%d(%S+) (.+)$')
		if member then owned[#owned + 1] = id .. ' ' .. member end
		local row = member and starts(member, 'lock ') and call('HGET', data, member)
		local e = decode(member, row)
		if e and e.lease ~= '' and not extend_lease(e, horizon) then lost[#lost + 1], lost[#lost + 2] = member, row end
	end
	local more = refs[PAGE]
	save_session(session, horizon - now - 1, more and expires or math.max(expires, target), horizon)
	local inbox = 'inbox ' .. session .. ' '
	return {'ok', server_id(), expiries(), lost, owned, #call('ZRANGEBYLEX', index, '(' .. inbox, '(' .. inbox .. '\255', 'LIMIT', 0, 1), more or '', target}
end

local function remove(e, kind, quiet)
	call('HDEL', data, e.member)
	call('ZREM', index, e.member, reference(e.session, e.id) .. e.member)
	log(e.member, kind, '0', e.header)
	if e.lease ~= '' then leave_lease(e) end
	if not quiet then hint(e.member, '-' .. e.id) end
end

-- end_session removes the newest entries first, so that none of them seems to be granted in between.
local function end_session(session, if_expired)
	local refusal = replica_error()
	if refusal then return refusal end
	if live_session(begin('', '~' .. session)) and if_expired == '1' then return {'ok', 0, 1} end
	local own = '~' .. session .. ' '
	local refs = call('ZREVRANGEBYLEX', index, '(' .. own .. '\255', '(' .. own, 'LIMIT', 0, PAGE)
	for _, ref in ipairs(refs) do
		local member = referenced(ref)
		local e = decode(member, call('HGET', data, member))
		if e then remove(e, 'expire') else call('ZREM', index, member, ref) end
	end
	if #refs > 0 then commit() end
	if #refs == PAGE then
		save_session(session, 0, 0, 0)
		return {'ok', #refs, 0}
	end
	local fields = {'~' .. session}
	for lane = 0, tonumber('{max_lanes}') - 1 do fields[#fields + 1] = own .. lane end
	call('HDEL', data, unpack(fields))
	call('ZREM', index, own)
	call('ZREM', sessions, session)
	return {'ok', #refs, 1}
end

-- enter claims the given register too, unless it is nil.
local function enter(session, lane, sequence, queue, id, value, quiet, register, version, register_value)
	local refusal = (starts(queue, 'claim ') or starts(queue, 'turn ')) and replica_error() -- workers continue at maxmemory
	if refusal then return refusal end
	lane = '~' .. session .. ' ' .. lane
	local session_row, highest = begin(match(queue, '^%S*'), '~' .. session, lane)
	local alive, _, horizon = live_session(session_row)
	if not alive then return fail('over') end
	local ref = reference(session, id)
	if highest and tonumber(highest) >= tonumber(sequence) then
		local member = referenced(call('ZRANGEBYLEX', index, '(' .. ref, '(' .. ref .. '\255', 'LIMIT', 0, 1)[1] or '')
		local row = member and entry_row(member, id)
		try('HSET', data, lane, highest) -- a write makes WAIT cover the first attempt
		return replica_error() or row and position(member, row) or {'duplicate'}
	end
	local wait = starts(queue, 'shard ') and restart_wait(ARGV[2]) -- a shard has no lease to block
	if wait then return fail('restarted', wait) end
	local claimed = register and get_row(register)
	if register and version_of(claimed) ~= version then return fail('conflict') end
	local member = queue .. sub('000000000000000', #revision) .. revision
	local ahead, ahead_row = predecessor(member)
	if register and ahead then
		call('HSET', data, lane, sequence)
		return {'occupied'}
	end

	local e = {
		member = member, version = revision, created = clock, token = 0, session = session, id = id, lease = '',
		updates = '0', tag = '', value = value,
	}
	if lock_key then
		local last = last_token()
		if not last then return fail('counter') end
		e.tag = match(note_key, '^{%d+}')
		e.token = math.max(micros, last + 1, ahead and match(ahead_row, '^%d+ %d+ (%d+)') + TOKENS or 0)
		if join_lease(e, last, horizon, not ahead) and ahead then ahead_row = call('HGET', data, ahead) end
	end
	local header = encode(e, '')
	local row = header .. value
	log(member, 'put', '0', row)
	call('ZADD', index, '0', member, '0', ref .. member)
	if register then write(register, claimed, register_value, '1', '0') end
	commit(member, row, lane, sequence)
	if quiet ~= '1' then hint(member, '+') end
	return {'entered', e.lease, member, header, ahead, ahead_row}
end

local function join(session, member, id)
	local refusal = replica_error()
	if refusal then return refusal end
	local alive, _, horizon = live_session(begin('lock', '~' .. session))
	if not alive then return {'over'} end
	local row = entry_row(member, id)
	if not row then return {'gone'} end
	local e, last = decode(member, row), last_token()
	if not last then return {'counter'} end
	local before = e.lease
	if not join_lease(e, last, horizon) then return {'taken'} end
	if e.lease ~= before then
		row = save(e)
		commit()
		hint(member, '+')
	end
	return {'ok', row}
end

local function update(session, member, id, sequence, value)
	if not live_session(begin(match(member, '^%S*'), '~' .. session)) then return fail('over') end
	local e = decode(member, entry_row(member, id))
	if not e then return fail('gone') end
	if tonumber(e.updates) >= tonumber(sequence) then return fail('ok', encode(e, '')) end
	-- At maxmemory, the renewal of a detached hold can still record its new end.
	local refusal = #value < #e.value + 256 and replica_error()
	if refusal then return refusal end
	e.version, e.updates, e.value = revision, sequence, value
	save(e)
	commit()
	if e.lease ~= '' and e.lease == lease_in_scope() and not predecessor(member) then
		annotate(note_key, e.lease, lease_expiry(e.lease) or now, 'value', value)
	end
	hint(member, '~' .. id)
	return {'ok', encode(e, '')}
end

local function leave(session, member, id)
	local e = decode(member, call('HGET', data, member))
	if not e or e.id ~= id then return fail(is_alive(session) and 'gone' or 'over') end
	begin(match(member, '^%S*'))
	remove(e, 'delete')
	commit()
	return {'ok'}
end

local function complete(member, id, register, version, quiet)
	local refusal = replica_error()
	if refusal then return refusal end
	local old = get_row(register)
	if version_of(old) ~= version then return {'conflict'} end
	begin(match(register, '^%S*'))
	write(register, old, nil, quiet)
	local e = decode(member, entry_row(member, id))
	if e then remove(e, 'delete', true) end
	commit()
	return {'ok'}
end
