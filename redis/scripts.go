package redis

import (
	"crypto/fips140"
	"crypto/sha1" // Redis identifies scripts by SHA-1
	"encoding/hex"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A script is a Lua script, which the server runs atomically.
type script struct {
	source, sha string
	acquires    bool // must not be sent after its caller has abandoned it; see cancelableArg
	confirmed   bool // waits for a replica; see confirm.go
}

func newScript(source string) script {
	var sum [sha1.Size]byte
	fips140.WithoutEnforcement(func() { sum = sha1.Sum([]byte(source)) }) // only an identifier
	return script{source: source, sha: hex.EncodeToString(sum[:])}
}

func newConfirmedScript(source string) script {
	s := newScript(source)
	s.confirmed = true
	return s
}

// newAcquireScript returns a script whose last argument is the result of node.restartArg.
func newAcquireScript(source string) script {
	s := newConfirmedScript(luaRestart + "block_after_restart(KEYS[1], ARGV[4])" + source)
	s.acquires = true
	return s
}

// Scripts return these placeholders instead of an ID for a key that is not a lock and must not be broken. The key's
// value may be another application's data, so it is never returned.
const (
	withoutExpiry = "without-expiry" // every lock has an expiry
	anotherType   = "another-type"   // such as Redisson's hash
)

// luaPrelude reads the lock's key. The functions that are needed only when another client may hold the lock are in
// luaDescribe, because a script recreates its functions on every run and most locks are uncontended.
//
// Any program may have written the keys. The scripts accept metadata only if it has the holder's ID, its numbers only
// if they are valid fencing tokens or times, and its value only up to a length that this package never exceeds.
const luaPrelude = `
local function is_wrong_type(reply) return type(reply) == 'table' and reply.err and string.find(reply.err, 'WRONGTYPE', 1, true) end

local holder = redis.pcall('GET', KEYS[1])
local non_string = is_wrong_type(holder)
if type(holder) == 'table' and not non_string then return holder end -- denied
`

// luaRequireMaster ends a script with READONLY on a replica, whose data may be stale. It follows luaPrelude on paths
// that would otherwise decide without writing. Its SET never changes anything.
const luaRequireMaster = `
local probe = redis.pcall('SET', KEYS[1], '', holder and 'NX' or 'XX', 'PX', 1)
if probe and probe.err and string.find(probe.err, 'READONLY', 1, true) then return probe end
`

// luaDescribe defines the functions that describe the current holder.
const luaDescribe = `
-- metadata returns the holder's metadata, or nil.
local function metadata()
	local meta = holder and not non_string and redis.pcall('HMGET', KEYS[2], 'id', 'token', 'since', 'value')
	if not meta or is_wrong_type(meta) then return nil end
	if meta.err then redis.call('HMGET', KEYS[2], 'id') end -- denied; call raises the error
	return meta[1] == holder and meta or nil
end

-- persistent reports whether the key has neither an expiry nor metadata.
local function persistent() return redis.call('PTTL', KEYS[1]) == -1 and not metadata() end

-- display_id returns the ID to report for the holder. Another program's ID can be long or binary.
local function display_id()
	if persistent() then return '` + withoutExpiry + `' end
	if non_string then return '` + anotherType + `' end
	if #holder == 0 or #holder > 128 or string.find(holder, '[^ -~]') then return 'sha1-' .. redis.sha1hex(holder) end
	return holder
end

-- describe returns the state of the lock, for parseLease.
local function describe()
	local meta, left = metadata(), redis.call('PTTL', KEYS[1])
	if not meta then return {display_id(), left, 0, '0', '0', ''} end
	local value = meta[4] or ''
	if #value > 131072 then value = '' end
	return {holder, left, 1, number(meta[2]), number(meta[3]), value}
end
`

// luaNumber defines number, which returns text if it is a valid fencing token or time, and '0' otherwise. The maximum
// is 2^63 - 2, so that a next token exists.
const luaNumber = `
local function number(text)
	if type(text) ~= 'string' or #text > 19 or not string.find(text, '^[1-9]%d*$') then return '0' end
	if #text == 19 and text > '9223372036854775806' then return '0' end
	return text
end
`

// luaSaveMetadata defines ttl, the lock's new TTL, and save_metadata, which also replaces a foreign key of another type.
// A request never shortens the lock, because it may have arrived late: see driver.VariableTTL.
const luaSaveMetadata = `
local ttl = holder and math.max(redis.call('PTTL', KEYS[1]), tonumber(ARGV[2])) or tonumber(ARGV[2])
local function save_metadata(...)
	local reply = redis.pcall('HSET', KEYS[2], ...)
	if is_wrong_type(reply) then redis.call('DEL', KEYS[2]) end
	if type(reply) == 'table' then redis.call('HSET', KEYS[2], ...) end -- call raises any other error
	redis.call('PEXPIRE', KEYS[2], ttl)
end
`

// luaNewest defines newest, which returns the value to store for the caller's lease, and the stored fencing token, if
// any. A late request must not restore an older value: see driver.Supersedes.
const luaNewest = `
local function newest()
	local meta = redis.pcall('HMGET', KEYS[2], 'id', 'token', 'value')
	if meta[1] ~= ARGV[1] then return ARGV[3] end
	local revision = '^` + driver.RevisionPrefix + `(%d+)"'
	local stored, own = string.match(meta[3] or '', revision), string.match(ARGV[3], revision)
	return stored and stored > (own or '') and meta[3] or ARGV[3], meta[2]
end
`

// In every script, KEYS[1] is the lock and KEYS[2] is its metadata. In acquireScript, KEYS[3] is the fencing token
// counter. A script describes a lock with six fields: the holder's ID, the remaining time in milliseconds, 1 if the
// holder has metadata, and that metadata's token, since and value. The value is omitted if the caller has just supplied
// it.
var (
	// acquireScript takes the arguments id, ttl and value. It resets the counter to the clock if the counter is
	// malformed, or lags behind after data loss. The first lines are a fast path for a free lock, and return only the
	// fencing token.
	acquireScript = newAcquireScript(`
local time = redis.call('TIME')
local set = redis.pcall('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])
if set and set.ok then
	local now, last = time[1] .. string.sub('00000', #time[2]) .. time[2], redis.pcall('GET', KEYS[3])
	if (not last or type(last) == 'string' and #last == 16 and last < now) and
		type(redis.pcall('HSET', KEYS[2], 'id', ARGV[1], 'token', now, 'since', now, 'value', ARGV[3])) == 'number' then
		redis.call('PEXPIRE', KEYS[2], ARGV[2])
		redis.call('SET', KEYS[3], now)
		return now
	end
	redis.call('DEL', KEYS[1])
elseif set and string.find(set.err, 'READONLY', 1, true) then
	return set
end
` + luaPrelude + luaNumber + luaSaveMetadata + luaNewest + `
local function grant(token, since)
	if token == '0' then
		local now = time[1] * 1000000 + time[2]
		local last = number(redis.pcall('GET', KEYS[3]))
		if last == '9223372036854775806' then return redis.error_reply('COUNTER ' .. KEYS[3]) end
		since = string.format('%.0f', now)
		if tonumber(last) < now then
			token = since
		elseif tonumber(last) < 9007199254740992 then
			token = string.format('%.0f', last + 1)
		else -- Lua numbers are exact only up to 2^53
			local high, low = tonumber(string.sub(last, 1, -10)), string.sub(last, -9) + 1
			if low == 1000000000 then high, low = high + 1, 0 end
			token = string.format('%.0f%09.0f', high, low)
		end
		redis.call('SET', KEYS[3], token)
	end
	redis.call('SET', KEYS[1], ARGV[1], 'PX', ttl)
	save_metadata('id', ARGV[1], 'token', token, 'since', since, 'value', (newest()))
	return {ARGV[1], ttl, 1, token, since, ''}
end
if not holder then return grant('0') end
` + luaDescribe + `
if non_string or holder ~= ARGV[1] then return describe() end
local meta = metadata() or {}
return grant(number(meta[2]), number(meta[3]))`)

	// voteScript is acquireScript for a Redlock node, without a fencing token. The id has the form "lease:attempt", and
	// replaces earlier attempts of the same lease.
	voteScript = newAcquireScript(`
if not redis.pcall('GET', KEYS[1]) then
	local time = redis.call('TIME')
	local now = time[1] .. string.format('%06d', time[2])
	if type(redis.pcall('HSET', KEYS[2], 'id', ARGV[1], 'token', '0', 'since', now, 'value', ARGV[3])) == 'number' then
		redis.call('PEXPIRE', KEYS[2], ARGV[2])
		redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
		return now
	end
end
` + luaPrelude + luaSaveMetadata + luaNewest + `
local function grant()
	local time = redis.call('TIME')
	local since = string.format('%.0f', time[1] * 1000000 + time[2])
	redis.call('SET', KEYS[1], ARGV[1], 'PX', ttl)
	save_metadata('id', ARGV[1], 'token', '0', 'since', since, 'value', (newest()))
	return {ARGV[1], ttl, 1, '0', since, ''}
end
if not holder or holder == ARGV[1] then return grant() end
` + luaRequireMaster + luaNumber + luaDescribe + `
if non_string then return describe() end
local own, old = string.match(ARGV[1], '^(.*):(%d+)$'), nil
if string.sub(holder, 1, #own + 1) == own .. ':' then
	old = tonumber(string.sub(holder, #own + 2))
end
if not old or old > tonumber(string.match(ARGV[1], '%d+$')) then return describe() end
return grant()`)

	// renewScript takes the arguments id, ttl, value, token and Lease.MaxTTL. A different token in the metadata means that a
	// late request granted the lock to the same id again after a break.
	renewScript = newConfirmedScript(luaPrelude + luaNumber + luaSaveMetadata + luaNewest + `
if non_string or holder ~= ARGV[1] then` + luaRequireMaster + `return 0 end
local value, token = newest()
if ARGV[4] ~= '0' and number(token) ~= '0' and token ~= ARGV[4] then return 0 end
if ARGV[5] ~= '0' and token and value == ARGV[3] then ttl = math.min(ttl, tonumber(ARGV[5])) end
redis.call('PEXPIRE', KEYS[1], ttl)
save_metadata('id', ARGV[1], 'token', ARGV[4], 'value', value)
return 1`)

	// reassignScript takes the arguments id and new id. A key that is about to expire can have 0 ms left.
	reassignScript = newScript(luaPrelude + `
if non_string or holder ~= ARGV[1] and holder ~= ARGV[2] then` + luaRequireMaster + `return 0 end
redis.call('SET', KEYS[1], ARGV[2], 'PX', math.max(redis.call('PTTL', KEYS[1]), 0) + 1)
redis.call('HSET', KEYS[2], 'id', ARGV[2])
redis.call('PEXPIRE', KEYS[2], redis.call('PTTL', KEYS[1]))
return 1`)

	// releaseScript takes the arguments id, channel and mode. Mode 1 also matches id followed by an attempt number, and
	// mode 2 asserts that id belongs to a real lock. The script does not delete a key that is not a lock, and returns
	// its placeholder ID instead. It releases the lock even if the user may not publish.
	releaseScript = newScript(`
if redis.pcall('GET', KEYS[1]) == ARGV[1] and (ARGV[3] == '2' or redis.call('PTTL', KEYS[1]) >= 0) then
	redis.call('DEL', KEYS[1], KEYS[2])
	redis.pcall('PUBLISH', ARGV[2], '')
	return 1
end
` + luaPrelude + luaRequireMaster + `
if not holder then return 0 end
` + luaDescribe + `
if persistent() or non_string then
	return (ARGV[1] == display_id() or ARGV[1] == holder) and display_id() or 0
end
local attempt = ARGV[3] == '1' and string.sub(holder, 1, #ARGV[1] + 1) == ARGV[1] .. ':'
if holder ~= ARGV[1] and display_id() ~= ARGV[1] and not attempt then return 0 end
redis.call('DEL', KEYS[1], KEYS[2])
redis.pcall('PUBLISH', ARGV[2], '')
return 1`)

	// inspectScript describes a lock, or returns nil if it is free.
	inspectScript = newScript(luaPrelude + `
if not holder then return false end
` + luaNumber + luaDescribe + `
return describe()`)
)
