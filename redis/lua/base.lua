-- Every recipe script starts with this file. keyspace.go describes the keys and the formats. A script has only the
-- functions that it calls, which the function link finds by their names followed by a parenthesis, and the variables that
-- it names. It returns a list whose first element is its outcome: 'ok', 'entered' or the name of a failure.
local call, try = redis.call, redis.pcall
local find, format, match, sub = string.find, string.format, string.match, string.sub
local tonumber, type, unpack = tonumber, type, unpack
local KEYS = #KEYS % 3 == 0 and {unpack(KEYS, 1, #KEYS - 1)} or KEYS -- without the key that cluster.go appends
local data, index, prefix = KEYS[1], KEYS[2], ARGV[1]
local lock_key, note_key, counter_key = KEYS[3], KEYS[4], KEYS[5] -- if the operation is about one lock
local base = sub(data, 1, -5)
local expiring, sessions = base .. 'expiring', base .. 'sessions'
local time = call('TIME')
local clock = time[1] .. sub('00000', #time[2]) .. time[2] -- in microseconds; formatting a number is slower
local micros = tonumber(clock)
local now = math.floor(micros / 1000)

-- PAGE limits the rows or changes that one script handles.
local PAGE = 256
-- RETENTION is how long changes are kept, in milliseconds.
local RETENTION = 30000

-- decimal formats an integer. '%.0f' is slow for large numbers, and '%d' overflows on a 32-bit server.
local function decimal(n)
	if n < 1e8 then return format('%.0f', n) end
	local low = math.fmod(n, 1e8)
	return format('%d%08d', (n - low) / 1e8, low)
end

local function starts(text, start) return sub(text, 1, #start) == start end
local function failed(reply, code) return type(reply) == 'table' and reply.err and find(reply.err, code, 1, true) end
local function is_rate(member) return sub(member, 1, 5) == 'rate ' end

-- replica_error returns an error if the server is a replica, whose data may be stale. It changes nothing, but counts as
-- a write, and a script that has written may continue at maxmemory.
local function replica_error()
	local reply = try('HDEL', data, '')
	return failed(reply, 'READONLY') and reply
end

-- fail returns a failure, which only a master may report.
local function fail(...) return replica_error() or {...} end

-- request_expired reports whether a request's expiry has passed, which is in microseconds, or '0' for none.
local function request_expired(expiry) return expiry ~= '0' and micros > tonumber(expiry) end

-- server_id identifies the server's history of writes, which a promotion ends even without a restart. It returns '' if the
-- user may not run INFO.
local function server_id()
	local info = try('INFO', 'replication')
	return type(info) == 'string' and match(info, 'master_replid:(%x+)') or ''
end

local function get_row(member)
	if is_rate(member) then return call('GET', base .. member) end
	return call('HGET', data, member)
end

-- session_of returns the session in an entry's row.
local function session_of(row) return match(row, '^%d+ %d+ %d+ (%S+) ') end

-- live_session returns the TTL, expiry and horizon in a session's row, or nil if the session is over.
local function live_session(row)
	local ttl, expires, horizon = match(row or '', '^(%d+) (%d+) (%d+)$')
	if ttl and tonumber(expires) > now then return tonumber(ttl), tonumber(expires), tonumber(horizon) end
end

local function is_alive(session) return live_session(call('HGET', data, '~' .. session)) end

-- expiries returns the milliseconds until the next session expires, and the expired sessions.
local function expiries()
	local first = call('ZRANGEBYSCORE', sessions, now + 1, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
	return {first and first - now or 0, call('ZRANGEBYSCORE', sessions, '-inf', now, 'LIMIT', 0, PAGE)}
end

-- neighbor returns the first member in a range of the index, and its row. Only damaged data has members without rows.
local function neighbor(command, from, to)
	while true do
		local member = call(command, index, from, to, 'LIMIT', '0', '1')[1]
		local row = member and call('HGET', data, member)
		if row or not member then return member, row end
		from = '(' .. member
	end
end

local function queue_of(member) return sub(member, 1, -17) end
local function predecessor(member) return neighbor('ZREVRANGEBYLEX', '(' .. member, '(' .. queue_of(member)) end

-- joint_id returns a lock key's value if it is the ID of a joint lease, and otherwise ''. Any other value may be another
-- application's data.
local function joint_id(holder) return type(holder) == 'string' and starts(holder, '{joint}') and holder or '' end

-- lease_in_scope returns the joint lease of the lock that the request names, if any.
local function lease_in_scope() return lock_key and joint_id(try('GET', lock_key)) or '' end

-- entry_row returns the row of the entry with the given member and ID, or nil.
local function entry_row(member, id)
	local row = call('HGET', data, member)
	return row and match(row, '^%d+ %d+ %d+ %S+ (%S+) ') == id and row or nil
end

local function position(member, row)
	local ahead, ahead_row = predecessor(member)
	return {'ok', lease_in_scope(), member, row, ahead, ahead_row}
end
