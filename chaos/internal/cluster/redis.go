//go:build linux

package cluster

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"
)

// A redisStore accesses the driver's keys directly. keyspace.go in package redis describes them.
type redisStore struct{ addr string }

// redisKeys starts the keys of recipes, if the client has no prefix.
const redisKeys = "{0}lockctl:recipes:#"

// connect returns a new client, so that no connection outlives a restart of the server. The caller must close it.
func (r *redisStore) connect() *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: r.addr, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true, Protocol: 2, DisableIdentity: true,
	})
}

// eval runs a script whose KEYS are the data hash, the index and the set of sessions.
func (r *redisStore) eval(ctx context.Context, script string, args ...any) *redis.Cmd {
	client := r.connect()
	defer func() { _ = client.Close() }() // the command is complete
	return client.Eval(ctx, script, []string{redisKeys + "data", redisKeys + "index", redisKeys + "sessions"}, args...)
}

// isLeader runs a script, which fails while the server is loading its data.
func (r *redisStore) isLeader(ctx context.Context, _ int) (bool, error) {
	return true, r.eval(ctx, "return 1").Err()
}

func (r *redisStore) version(ctx context.Context, _ int) (string, error) {
	return r.eval(ctx, `local info = redis.call('INFO', 'server')
		local valkey = string.match(info, 'valkey_version:(%S+)')
		return valkey and 'Valkey ' .. valkey or 'Redis ' .. string.match(info, 'redis_version:(%S+)')`).Text()
}

// expire only moves the session's expiry, so the clients must notice that and remove its entries.
func (r *redisStore) expire(ctx context.Context, session string) error {
	expired, err := r.eval(ctx, `local now = redis.call('TIME')[1] * 1000
		local ttl, expires, horizon = string.match(redis.call('HGET', KEYS[1], '~' .. ARGV[1]) or '', '^(%d+) (%d+) (%d+)$')
		if not ttl or tonumber(expires) <= now then return 0 end
		expires = string.format('%.0f', now - 1000)
		redis.call('HSET', KEYS[1], '~' .. ARGV[1], ttl .. ' ' .. expires .. ' ' .. horizon)
		redis.call('ZADD', KEYS[3], expires, ARGV[1])
		return 1`, session).Bool()
	if err == nil && !expired {
		return fmt.Errorf("session %s has already expired", session)
	}
	return err
}

func (r *redisStore) leftovers(ctx context.Context, _ string) ([]string, error) {
	return r.eval(ctx, `local left = {}
		local function add(what, names, patterns)
			for _, name in ipairs(names) do
				for _, pattern in ipairs(patterns) do
					if string.find(name, pattern) then table.insert(left, what .. ' ' .. name) break end
				end
			end
		end
		local transient = {'^~%x', '^item ', ' %d+$'} -- sessions, items and entries
		add('row', redis.call('HKEYS', KEYS[1]), transient)
		add('index member', redis.call('ZRANGE', KEYS[2], 0, -1), transient)
		add('session', redis.call('ZRANGE', KEYS[3], 0, -1), {''})
		add('key', redis.call('KEYS', '*'), {'^[^{]', '}lockctl:note:.', '#queue%-'}) -- leases, their metadata and their members
		return left`).StringSlice()
}

// foreign is unsupported, because watches would see the data only if the harness duplicated the driver's change log.
func (r *redisStore) foreign(context.Context) (ForeignWriter, error) { return nil, ErrUnsupported }

func (r *redisStore) close() error { return nil }
