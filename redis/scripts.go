package redis

import (
	"crypto/sha1" // it is how Redis names scripts
	"encoding/hex"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A script runs on the server as one step.
type script struct{ source, sum string }

func newScript(source string) script {
	sum := sha1.Sum([]byte(source))
	return script{source, hex.EncodeToString(sum[:])}
}

// What is at a lock's key, and no lock that can be broken here, is told by one of these instead of an ID.
// Its text may be anybody's data, and is told to nobody.
const (
	withoutExpiry = "without-expiry" // every lock has one
	anotherType   = "another-type"   // such as Redisson's hash
)

// opening is what all scripts begin with. KEYS[1] and KEYS[2] are those of the lock and its note. What is
// needed only for a lock that another has, or may have, is in telling: a script makes its functions anew
// each time, and most locks are free when they are wanted.
//
// What is there can have been written by anybody. A note counts if it has the holder's ID, numbers
// in it if they are tokens or times, and a value up to a length that none of this package has.
const opening = `
local function mistyped(reply) return type(reply) == 'table' and reply.err and string.find(reply.err, 'WRONGTYPE', 1, true) end

local holder = redis.pcall('GET', KEYS[1])
local other = mistyped(holder)
if type(holder) == 'table' and not other then return holder end -- denied
`

// masterOnly ends a script with READONLY on a replica, whose data may be stale. It follows opening on paths that
// would otherwise decide without writing. Its SET never changes anything.
const masterOnly = `
local probe = redis.pcall('SET', KEYS[1], '', holder and 'NX' or 'XX', 'PX', 1)
if probe and probe.err and string.find(probe.err, 'READONLY', 1, true) then return probe end
`

const telling = `
-- noted is the holder's note, if there is one.
local function noted()
	local note = holder and not other and redis.pcall('HMGET', KEYS[2], 'id', 'token', 'since', 'value')
	if not note or mistyped(note) then return nil end
	if note.err then redis.call('HMGET', KEYS[2], 'id') end -- denied, which ends the script
	return note[1] == holder and note or nil
end

-- lasting is whether the key has no expiry.
local function lasting() return redis.call('PTTL', KEYS[1]) == -1 and not noted() end

-- named is the holder's ID as it is told: that of another program's lock can be long, or bytes.
local function named()
	if lasting() then return '` + withoutExpiry + `' end
	if other then return '` + anotherType + `' end
	if #holder == 0 or #holder > 128 or string.find(holder, '[^ -~]') then return 'sha1-' .. redis.sha1hex(holder) end
	return holder
end

-- told is what is known of the lock.
local function told()
	local note, left = noted(), redis.call('PTTL', KEYS[1])
	if not note then return {named(), left, 0, '0', '0', ''} end
	local value = note[4] or ''
	if #value > 131072 then value = '' end
	return {holder, left, 1, number(note[2]), number(note[3]), value}
end
`

// number is the digits of a token or a time, '0' for anything else: up to 2^63 - 2, so that there is a next one.
const number = `
local function number(text)
	if type(text) ~= 'string' or #text > 19 or not string.find(text, '^[1-9]%d*$') then return '0' end
	if #text == 19 and text > '9223372036854775806' then return '0' end
	return text
end
`

// keep writes a note, also where another has left a key of another type.
const keep = `
local function keep(...)
	if mistyped(redis.pcall('HSET', KEYS[2], ...)) then
		redis.call('DEL', KEYS[2])
		redis.call('HSET', KEYS[2], ...)
	end
	redis.call('PEXPIRE', KEYS[2], ARGV[2])
end
`

// newest returns the value to store for the caller's lease, and the stored token, if any. A late request must not
// restore an older value: see driver.Supersedes.
const newest = `
local function newest()
	local note = redis.pcall('HMGET', KEYS[2], 'id', 'token', 'value')
	if note[1] ~= ARGV[1] then return ARGV[3] end
	local revision = '^` + driver.RevisionPrefix + `(%d+)"'
	local stored, own = string.match(note[3] or '', revision), string.match(ARGV[3], revision)
	return stored and stored > (own or '') and note[3] or ARGV[3], note[2]
end
`

// The keys of all scripts are those of the lock and its note; of acquire also that of
// the counter. What tells of a lock is its holder's ID, what is left in milliseconds, 1 if there is
// a note of that holder's, and token, since and value of the note; the value is left out for who has
// just given it.
var (
	// acquire is given id, ttl and value. A counter that lags behind the clock, since
	// the server has lost data, catches up with it, and so does one that is no number.
	// A lock that is free is mostly given by the first lines, which return the token alone.
	acquire = newScript(`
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
` + opening + number + keep + newest + `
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
		else -- numbers of Lua are exact to 2^53
			local high, low = tonumber(string.sub(last, 1, -10)), string.sub(last, -9) + 1
			if low == 1000000000 then high, low = high + 1, 0 end
			token = string.format('%.0f%09.0f', high, low)
		end
		redis.call('SET', KEYS[3], token)
	end
	redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
	keep('id', ARGV[1], 'token', token, 'since', since, 'value', (newest()))
	return {ARGV[1], tonumber(ARGV[2]), 1, token, since, ''}
end
if not holder then return grant('0') end
` + telling + `
if other or holder ~= ARGV[1] then return told() end
local note = noted() or {}
return grant(number(note[2]), number(note[3]))`)

	// vote is acquire for a node of Redlock, without a token. The id is that of the
	// lease, a colon and the number of the attempt: it takes over from earlier attempts.
	vote = newScript(`
if not redis.pcall('GET', KEYS[1]) then
	local time = redis.call('TIME')
	local now = time[1] .. string.format('%06d', time[2])
	if type(redis.pcall('HSET', KEYS[2], 'id', ARGV[1], 'token', '0', 'since', now, 'value', ARGV[3])) == 'number' then
		redis.call('PEXPIRE', KEYS[2], ARGV[2])
		redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
		return now
	end
end
` + opening + keep + newest + `
local function grant()
	local time = redis.call('TIME')
	local since = string.format('%.0f', time[1] * 1000000 + time[2])
	redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
	keep('id', ARGV[1], 'token', '0', 'since', since, 'value', (newest()))
	return {ARGV[1], tonumber(ARGV[2]), 1, '0', since, ''}
end
if not holder or holder == ARGV[1] then return grant() end
` + masterOnly + number + telling + `
if other then return told() end
local own, old = string.match(ARGV[1], '^(.*):(%d+)$'), nil
if string.sub(holder, 1, #own + 1) == own .. ':' then
	old = tonumber(string.sub(holder, #own + 2))
end
if not old or old > tonumber(string.match(ARGV[1], '%d+$')) then return told() end
return grant()`)

	// renew is given id, ttl, value and token. Another token in the note means that a late request has
	// granted the lock to the same id again, after a break.
	renew = newScript(opening + number + keep + newest + `
if other or holder ~= ARGV[1] then` + masterOnly + `return 0 end
local value, token = newest()
if ARGV[4] ~= '0' and number(token) ~= '0' and token ~= ARGV[4] then return 0 end
redis.call('PEXPIRE', KEYS[1], ARGV[2])
keep('id', ARGV[1], 'token', ARGV[4], 'value', value)
return 1`)

	// release is given id, the channel to tell it in, and 1 if an id with a number of an
	// attempt behind it is meant as well, or 2 if the id is known to be a lock's. It leaves alone what is no lock, and
	// says which by the name that stands for its ID. The lock is released also where the user may not publish.
	release = newScript(`
if redis.pcall('GET', KEYS[1]) == ARGV[1] and (ARGV[3] == '2' or redis.call('PTTL', KEYS[1]) >= 0) then
	redis.call('DEL', KEYS[1], KEYS[2])
	redis.pcall('PUBLISH', ARGV[2], '')
	return 1
end
` + opening + masterOnly + `
if not holder then return 0 end
` + telling + `
if lasting() or other then
	return (ARGV[1] == named() or ARGV[1] == holder) and named() or 0
end
local attempt = ARGV[3] == '1' and string.sub(holder, 1, #ARGV[1] + 1) == ARGV[1] .. ':'
if holder ~= ARGV[1] and named() ~= ARGV[1] and not attempt then return 0 end
redis.call('DEL', KEYS[1], KEYS[2])
redis.pcall('PUBLISH', ARGV[2], '')
return 1`)

	// look returns nothing if there is no lock.
	look = newScript(opening + `
if not holder then return false end
` + number + telling + `
return told()`)
)
