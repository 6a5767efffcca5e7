-- Entries and their joint leases. A joint lease uses the same three keys as the scripts in scripts.go. In addition, a
-- sorted set that is named after the lease maps its members to the horizons of their sessions. The lease expires with
-- the latest of those.

local TOKENS = tonumber('{tokens}')

-- decode parses an entry's row. The field header is the stored text before the value.
local function decode(member, row)
	if not row then return nil end
	local version, created, token, session, id, lease, updates, tag, rest = match(row, '^(%d+) (%d+) (%d+) (%S+) (%S+) (%S*) (%d+) (%S*) ()')
	if not version then return {member = member} end
	return {
		member = member, version = version, created = created, token = tonumber(token), session = session, id = id, lease = lease,
		updates = updates, tag = tag, value = sub(row, rest), header = sub(row, 1, rest - 1),
	}
end

local function encode(e, value)
	return e.version .. ' ' .. e.created .. ' ' .. decimal(e.token) .. ' ' .. e.session .. ' ' .. e.id .. ' ' .. e.lease .. ' ' ..
		e.updates .. ' ' .. e.tag .. ' ' .. value
end

-- save logs and stores a changed entry, and returns its row.
local function save(e)
	local row = encode(e, e.value)
	log(e.member, 'put', '0', row)
	call('HSET', data, e.member, row)
	return row
end

-- successor returns the entry that follows a member in a queue, or nil. If after is the queue, it returns the first entry.
local function successor(queue, after) return decode(neighbor('ZRANGEBYLEX', '(' .. after, '(' .. queue .. '\255')) end

local function unescape(name) return (string.gsub(name, '%%(%x%x)', function(hex) return string.char(tonumber(hex, 16)) end)) end

-- lease_keys returns the keys of an entry's lock and of its metadata.
local function lease_keys(e)
	if lock_key then return lock_key, note_key end
	local key = prefix .. unescape(sub(e.member, 6, -18))
	return key, e.tag .. 'lockctl:note:' .. key
end

-- lease_expiry returns when a joint lease expires, or nil if it has no members.
local function lease_expiry(id) return tonumber(call('ZRANGE', base .. id, '-1', '-1', 'WITHSCORES')[2]) end

-- annotate sets fields of a lease's metadata, and replaces a foreign key of another type.
local function annotate(note, id, expires, ...)
	if failed(try('HSET', note, 'id', id, ...), 'WRONGTYPE') then
		call('DEL', note)
		call('HSET', note, 'id', id, ...)
	end
	call('PEXPIREAT', note, expires)
end

-- last_token returns the fencing token counter, which counts as 0 if it is malformed. It returns nil if the counter is
-- too large for the exact arithmetic of Lua numbers.
local function last_token()
	local text = try('GET', counter_key)
	if type(text) ~= 'string' or #text > 19 or not find(text, '^[1-9]%d*$') then return 0 end
	if #text == 19 and text > '9223372036854775806' then return 0 end
	return tonumber(text) < 9e15 and tonumber(text) or nil
end

-- renumber returns the first live entry in the queue of own. If a lease client may have held the lock since that entry
-- got its token, it gives new tokens to that entry and all later ones. The caller stores own, which may be missing from
-- the index if it is last.
local function renumber(own, last)
	local queue = queue_of(own.member)
	local first = successor(queue, queue)
	while first and first.id ~= own.id and not is_alive(first.session) do first = successor(queue, first.member) end
	first = first or own
	if first.token > last then return first end
	local e, token, numbered = first, math.max(micros, last + 1), false
	while e do
		e.token = token
		if e.id == own.id then own.token, numbered = token, true else save(e) end
		e, token = successor(queue, e.member), token + TOKENS
	end
	if not numbered then own.token = token end
	return first
end

-- join_lease makes e a member of the joint lease, unless any other key has the lock's name, and reports whether it did.
local function join_lease(e, last, horizon, alone)
	local key, note = lock_key, note_key
	local id = try('GET', key)
	local expires = joint_id(id) ~= '' and lease_expiry(id)
	if id and not expires or not id and block_after_restart(key, ARGV[2]) then return false end
	local first = not id and (alone and e or renumber(e, last))
	local token, expiry = decimal(e.token + TOKENS - 1), decimal(horizon)
	local raises = e.token + TOKENS - 1 > last
	if first then
		id = '{joint}' .. e.id .. '-' .. revision
		call('SET', key, id, 'PXAT', expiry)
		annotate(note, id, expiry, 'token', token, 'since', clock, 'value', first.value)
	end
	call('ZADD', base .. id, expiry, e.member)
	if not first then
		if horizon > expires then call('PEXPIREAT', key, expiry) else expiry = decimal(expires) end
		if raises then annotate(note, id, expiry, 'token', token) else call('PEXPIREAT', note, expiry) end
	end
	if raises then call('SET', counter_key, token) end
	if e.lease ~= '' and e.lease ~= id then call('ZREM', base .. e.lease, e.member) end
	e.lease = id
	return true
end

-- extend_lease makes the lease of e last until the horizon, and reports false if e is no longer a member.
local function extend_lease(e, horizon)
	local key, note = lease_keys(e)
	if try('GET', key) ~= e.lease then return false end
	call('ZADD', base .. e.lease, horizon, e.member)
	local expires = lease_expiry(e.lease)
	call('PEXPIREAT', key, expires)
	call('PEXPIREAT', note, expires)
	return true
end

-- leave_lease releases the lease of a removed entry, or leaves it to the remaining members.
local function leave_lease(e)
	call('ZREM', base .. e.lease, e.member)
	local key, note = lease_keys(e)
	if try('GET', key) ~= e.lease then return end
	local expires = lease_expiry(e.lease)
	local first = expires and successor(queue_of(e.member), queue_of(e.member))
	if not first then
		call('DEL', key, note)
		try('PUBLISH', '{releases}' .. key, '')
		return
	end
	call('PEXPIREAT', key, expires)
	if tonumber(sub(first.member, -16)) > tonumber(sub(e.member, -16)) then
		-- A new token keeps a lease client that has seen the previous holder from breaking this one.
		local token = tonumber(try('HMGET', note, 'token')[1]) or first.token + TOKENS - 1
		annotate(note, e.lease, expires, 'token', decimal(token + 1), 'since', clock, 'value', first.value)
	else
		call('PEXPIREAT', note, expires)
	end
end
