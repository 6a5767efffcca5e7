package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/recipes"
)

// measureOnce measures calls and listings while a Once retains env.size results.
func measureOnce(ctx context.Context, env growthEnv) ([]report.Count, error) {
	var m measurements
	err := env.withClients(ctx, 1, func(clients []*recipes.Client) error {
		once, err := recipes.NewOnce[string](clients[0], env.name, &recipes.OnceOptions{Retention: 24 * time.Hour})
		if err != nil {
			return err
		}
		do := func(ctx context.Context, key int, failure error) error {
			_, err := once.Do(ctx, fmt.Sprintf("order-%030d", key), func(context.Context, *recipes.Hold) (string, error) {
				return "receipt-0123456789abcdef", failure
			})
			return err
		}
		var lastKey atomic.Int64
		newKey := func(ctx context.Context, _, _ int) error { return do(ctx, int(lastKey.Add(1)), nil) }
		calls, errRanAgain := min(env.size, 1_000), errors.New("a recorded key ran again")
		if err := forEach(ctx, calls, keyCallers, newKey); err != nil {
			return err
		}
		if copyRecords := recordCopiers[env.store.name]; copyRecords != nil {
			err = copyRecords(ctx, env, env.size-calls)
		} else {
			err = forEach(ctx, env.size-calls, keyCallers, newKey)
		}
		if err != nil {
			return err
		}
		for _, c := range []struct {
			name  string
			calls int
			call  func(ctx context.Context, worker, i int) error
		}{
			{"recorded key", calls, func(ctx context.Context, _, i int) error { return do(ctx, 1+i, errRanAgain) }},
			{"listing all objects", 20, func(ctx context.Context, _, _ int) error {
				_, err := clients[0].Objects(ctx, recipes.Filter{})
				return err
			}},
			{"new key", calls, newKey},
		} {
			each, err := env.measure(ctx, c.calls, func() error { return forEach(ctx, c.calls, 1, c.call) })
			if err != nil {
				return err
			}
			m.add(c.name+": ms", each.millis)
			m.add(c.name+": requests", each.requests)
			m.add(c.name+": KB", (each.received+each.sent)/1e3)
		}
		return nil
	})
	return m, err
}

// recordCopiers add n copies of a Once's record under other hashes, by store. Recording a million results through the API
// would take half an hour.
var recordCopiers = map[string]func(ctx context.Context, env growthEnv, n int) error{
	"postgres": func(ctx context.Context, env growthEnv, n int) error {
		db, err := sql.Open("pgx", env.leaseURL())
		if err != nil {
			return err
		}
		_, err = db.ExecContext(ctx, `INSERT INTO distributed_locks_entries
			SELECT space, $1::bytea || md5(i::text)::bytea, revision, id, version, token, session, lease, updates, value, created_at
			FROM (SELECT * FROM distributed_locks_entries WHERE space = '~record' LIMIT 1) r, generate_series(1, $2) i`, []byte(env.name+"\x00"), n)
		if err == nil {
			_, err = db.ExecContext(ctx, "VACUUM ANALYZE") // so that autovacuum does not start during the measurement
		}
		return errors.Join(err, db.Close())
	},
	"redis": func(ctx context.Context, env growthEnv, n int) error {
		client := goredis.NewClient(&goredis.Options{Addr: env.backend.addrs()[0]})
		var err error
		for first := 0; first < n && err == nil; first += 10_000 {
			err = client.Eval(ctx, `local data, index = redis.call('KEYS', '*#data')[1], redis.call('KEYS', '*#index')[1]
				local row = redis.call('HGET', data, redis.call('ZRANGEBYLEX', index, '[' .. ARGV[1], '+', 'LIMIT', 0, 1)[1])
				for i = ARGV[2] + 1, ARGV[3] + 0 do
					local member = ARGV[1] .. string.sub(redis.sha1hex(i), 1, 32) .. ' '
					redis.call('HSET', data, member, row)
					redis.call('ZADD', index, 0, member)
				end
				return 1`, nil, "~record "+env.name+"%00", first, min(n, first+10_000)).Err()
		}
		return errors.Join(err, client.Close())
	},
}
