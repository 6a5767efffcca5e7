package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/go-redis/redis_rate/v10"
	goredis "github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/redis"
)

const (
	// busyRate is high enough to admit nearly every request. At ten times the rate, redis_rate would round the cost of a
	// request to zero, and skip its write.
	busyRate = 10_000_000
	// busyBatch is the number of decisions per timed operation. Reading the clock would distort a single local decision.
	busyBatch = 100
	// cleanerLag is how long lockctl's limiter must run until it deletes refilled keys as fast as it creates them.
	cleanerLag = 1500 * time.Millisecond

	expiringKeys  = 1_000
	expiryTimeout = 20 * time.Second
	keysLeft      = "idle keys left, %"
)

// A limit is a token bucket.
type limit struct {
	rate  ratelimit.Rate
	burst int64
}

// A decideFunc reports whether a request for a key is admitted.
type decideFunc func(ctx context.Context, key string) (bool, error)

// A limiterDial connects a limiter to the Redis database at url, and adds it to c.
type limiterDial func(ctx context.Context, c *clientSet, url, name string, l limit) (decideFunc, error)

// limiterScenarios compares the rate limiter on Redis with redis_rate. keys is the number of quiet keys.
func limiterScenarios(keys int) []scenario {
	contenders := func(open func(limiterDial) openFunc) []contender {
		return []contender{{ours, report.Ours, open(lockctlLimiter)}, {rateRedis, report.Peer, open(redisRateLimiter)}}
	}
	latency := report.AtMost(2.5, rateRedis)
	return []scenario{
		{
			"limit-busy", "4 clients share one busy key", fmt.Sprint(busyBatch, " decisions"), 4,
			contenders(busyKey), []report.Goal{report.Faster(50, rateRedis)},
		},
		{
			"limit-quiet", fmt.Sprintf("one client uses %d keys in turn, which refill in between", keys), "decision", 1,
			contenders(func(dial limiterDial) openFunc { return refillingKeys(dial, keys) }),
			[]report.Goal{latency, report.CountsAtMost(report.Count{Name: keysLeft, Value: 1})},
		},
		{
			"limit-stored", fmt.Sprintf("one client uses %d keys in turn, which stay stored", keys), "decision", 1,
			contenders(func(dial limiterDial) openFunc { return storedKeys(dial, keys) }), []report.Goal{latency},
		},
	}
}

func lockctlLimiter(ctx context.Context, c *clientSet, url, name string, l limit) (decideFunc, error) {
	client, err := redis.Dial(ctx, url, nil)
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, client.Close)
	limiter, err := ratelimit.New(client, name, &ratelimit.Options{Config: ratelimit.Config{Rate: l.rate, Burst: l.burst}, Timeout: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, func() error { return limiter.Close(ctx) })
	return func(ctx context.Context, key string) (bool, error) {
		d, err := limiter.Allow(ctx, key)
		if err == nil && d.Degraded {
			err = errors.New("the limiter decided without Redis, which did not respond in time")
		}
		return d.OK, err
	}, nil
}

func redisRateLimiter(_ context.Context, c *clientSet, url, name string, l limit) (decideFunc, error) {
	client, err := dialRedisURL(c, url)
	if err != nil {
		return nil, err
	}
	limiter := redis_rate.NewLimiter(client)
	config := redis_rate.Limit{Rate: int(l.rate.Tokens), Period: l.rate.Per, Burst: int(l.burst)}
	return func(ctx context.Context, key string) (bool, error) {
		r, err := limiter.Allow(ctx, name+"/"+key, config)
		return err == nil && r.Allowed > 0, err
	}, nil
}

func dialRedisURL(c *clientSet, url string) (*goredis.Client, error) {
	options, err := goredis.ParseURL(url)
	if err != nil {
		return nil, err
	}
	client := goredis.NewClient(options)
	c.closers = append(c.closers, client.Close)
	return client, nil
}

// A limiterSet is a runner whose clients each make a batch of decisions per cycle.
type limiterSet struct {
	clientSet
	batch    int
	rejected atomic.Int64 // in the last measure call
}

// newLimiterSet connects env.clients limiters. nextKey must be safe for concurrent use.
func newLimiterSet(ctx context.Context, env benchEnv, dial limiterDial, l limit, batch int, nextKey func() string) (*limiterSet, error) {
	s := &limiterSet{batch: batch}
	for range env.clients {
		decide, err := dial(ctx, &s.clientSet, redisURL(env.backend.addrs(), ""), env.name, l)
		if err != nil {
			return nil, errors.Join(err, s.close())
		}
		s.cycles = append(s.cycles, func(ctx context.Context, decided func()) error {
			for range batch {
				ok, err := decide(ctx, nextKey())
				if err != nil {
					return err
				}
				if !ok {
					s.rejected.Add(1)
				}
			}
			decided()
			return nil
		})
	}
	return s, nil
}

func (s *limiterSet) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	s.rejected.Store(0)
	return s.clientSet.measure(ctx, d)
}

func (s *limiterSet) stats() []report.Count {
	times := sorted(slices.Concat(s.grants...))
	return []report.Count{
		{Name: "decisions per second", Value: perSecond(times, s.window) * float64(s.batch)},
		{Name: "rejected, %", Value: 100 * float64(s.rejected.Load()) / float64(len(times)*s.batch)},
	}
}

// decideConcurrently makes n decisions with the first client, as fast as possible.
func (s *limiterSet) decideConcurrently(ctx context.Context, n int) error {
	return forEach(ctx, n, keyCallers, func(ctx context.Context, _, _ int) error { return s.cycles[0](ctx, func() {}) })
}

// keysInTurn returns a function that cycles through n keys.
func keysInTurn(n int) func() string {
	var last atomic.Int64
	return func() string { return "client-" + strconv.FormatInt(last.Add(1)%int64(n), 10) }
}

func busyKey(dial limiterDial) openFunc {
	return isolated(func(ctx context.Context, env benchEnv) (runner, error) {
		return newLimiterSet(ctx, env, dial, limit{ratelimit.PerSecond(busyRate), busyRate}, busyBatch, func() string { return "busy" })
	})
}

// refillingKeys returns an open function for keys that the limiter or Redis deletes between their requests.
func refillingKeys(dial limiterDial, keys int) openFunc {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		expiry, err := measureExpiry(ctx, env, dial)
		if err != nil {
			return nil, err
		}
		nextKey := keysInTurn(keys)
		return &isolatedRunner{env: env, fixed: expiry, open: func(ctx context.Context, env benchEnv) (runner, error) {
			s, err := newLimiterSet(ctx, env, dial, limit{ratelimit.PerSecond(10), 10}, 1, nextKey)
			if err != nil {
				return nil, err
			}
			if _, err := s.measure(ctx, cleanerLag); err != nil {
				return nil, errors.Join(err, s.close())
			}
			return s, nil
		}}, nil
	}
}

// storedKeys returns an open function for keys that all exist in Redis, and refill too slowly to expire during the run.
func storedKeys(dial limiterDial, keys int) openFunc {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		nextKey := keysInTurn(keys)
		open := func(ctx context.Context, env benchEnv, decisions int) (runner, error) {
			s, err := newLimiterSet(ctx, env, dial, limit{ratelimit.Rate{Tokens: 1, Per: time.Hour}, 1000}, 1, nextKey)
			if err != nil {
				return nil, err
			}
			if err := s.decideConcurrently(ctx, decisions); err != nil {
				return nil, errors.Join(err, s.close())
			}
			return s, nil
		}
		first, err := open(ctx, env, keys)
		if err != nil {
			return nil, err
		}
		return &isolatedRunner{env: env, open: func(ctx context.Context, env benchEnv) (runner, error) {
			return open(ctx, env, keys/10) // at full size, this fills lockctl's cache, so that each decision evicts a key
		}}, first.close()
	}
}

// measureExpiry uses some keys in an empty database, closes the limiter before they have refilled, and reports what Redis
// deletes by itself.
func measureExpiry(ctx context.Context, env benchEnv, dial limiterDial) (_ []report.Count, err error) {
	url := redisURL(env.backend.addrs(), "") + "/1"
	var admin, user clientSet
	defer func() { err = errors.Join(err, admin.close()) }()
	db, err := dialRedisURL(&admin, url)
	if err != nil {
		return nil, err
	}
	if err := db.FlushDB(ctx).Err(); err != nil {
		return nil, err
	}
	decide, err := dial(ctx, &user, url, env.name, limit{ratelimit.Rate{Tokens: 1, Per: 2 * time.Second}, 10})
	if err == nil {
		err = forEach(ctx, expiringKeys, keyCallers, func(ctx context.Context, _, i int) error {
			_, err := decide(ctx, fmt.Sprint("client-", i))
			return err
		})
	}
	if err := errors.Join(err, user.close()); err != nil {
		return nil, err
	}
	closed := time.Now()
	stored, err := db.DBSize(ctx).Result()
	if err == nil && stored < expiringKeys/10 {
		err = fmt.Errorf("cannot measure expiry: Redis has only %d keys after requests for %d", stored, expiringKeys)
	}
	left := stored
	for err == nil && left > expiringKeys/100 && time.Since(closed) < expiryTimeout {
		retry.Sleep(ctx, 100*time.Millisecond)
		left, err = db.DBSize(ctx).Result()
	}
	return []report.Count{
		{Name: keysLeft, Value: 100 * float64(left) / expiringKeys},
		{Name: "after, s", Value: math.Round(time.Since(closed).Seconds())},
	}, err
}
