package main

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5"
	goredis "github.com/redis/go-redis/v9"
)

// bareRedis locks with SET NX, and unlocks with DEL and PUBLISH. A waiter retries when it receives the message.
func bareRedis(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	client := dialGoRedis(c, addrs[0])
	name := "bare:" + env.name
	var released <-chan *goredis.Message
	if env.clients > 1 {
		sub := client.Subscribe(ctx, name)
		if _, err := sub.Receive(ctx); err != nil { // the subscription confirmation
			return nil, errors.Join(err, sub.Close())
		}
		released = sub.Channel()
		c.closers = append(c.closers, func() error {
			err := sub.Close()
			for range released { // go-redis's goroutine cannot exit while the channel is full
			}
			return err
		})
	}
	return func(ctx context.Context, granted func()) error {
		for {
			err := client.SetArgs(ctx, name, "1", goredis.SetArgs{Mode: "NX", TTL: sessionTTL}).Err()
			if err == nil {
				break
			}
			if !errors.Is(err, goredis.Nil) {
				return err
			}
			select {
			case <-released:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		granted()
		_, err := client.Pipelined(ctx, func(pipe goredis.Pipeliner) error {
			pipe.Del(ctx, name)
			pipe.Publish(ctx, name, "")
			return nil
		})
		return err
	}, nil
}

// These scripts do the work that lockctl's stored format requires. Acquiring stores the owner's metadata and, except
// for Redlock, a fencing token. Releasing checks the owner and publishes a notification.
var (
	acquireScript = goredis.NewScript(`
if not redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 0 end
local time = redis.call('TIME')
local now = time[1] .. string.format('%06d', time[2])
if KEYS[3] and (redis.call('GET', KEYS[3]) or '') < now then redis.call('SET', KEYS[3], now) end
redis.call('HSET', KEYS[2], 'id', ARGV[1], 'token', now, 'since', now, 'value', ARGV[3])
redis.call('PEXPIRE', KEYS[2], ARGV[2])
return 1`)
	releaseScript = goredis.NewScript(`
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('DEL', KEYS[1], KEYS[2])
redis.call('PUBLISH', KEYS[1], '')
return 1`)
)

// sameRequestsOnRedis runs acquireScript and releaseScript on one server, or on every server of a Redlock. A waiter
// retries after a majority of the servers have reported a release.
func sameRequestsOnRedis(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	name, quorum := "same:"+env.name, len(addrs)/2+1
	keys := []string{name, name + ":note", name + ":token"}
	if len(addrs) > 1 {
		keys = keys[:2]
	}
	var servers []*goredis.Client
	for _, addr := range addrs {
		servers = append(servers, dialGoRedis(c, addr))
	}
	released := make(chan struct{}, quorum)
	for i := 0; i < len(servers) && env.clients > 1; i++ {
		sub := servers[i].Subscribe(ctx, name)
		if _, err := sub.Receive(ctx); err != nil { // the subscription confirmation
			return nil, errors.Join(err, sub.Close())
		}
		c.listen(released, sub.Close, func() error { _, err := sub.Receive(context.Background()); return err })
	}
	id, ttl := rand.Text(), strconv.FormatInt(sessionTTL.Milliseconds(), 10)
	return func(ctx context.Context, granted func()) error {
		for {
			drain(released)
			votes, err := runOnAll(ctx, servers, acquireScript, keys, id, ttl, ownerMetadata)
			if votes >= quorum {
				granted()
			}
			if votes > 0 && err == nil {
				_, err = runOnAll(ctx, servers, releaseScript, keys[:2], id)
			}
			if votes >= quorum || err != nil {
				return err
			}
			if err := awaitNotifications(ctx, released, quorum); err != nil {
				return err
			}
		}
	}, nil
}

// runOnAll runs a script on all servers concurrently, and returns the sum of the results.
func runOnAll(ctx context.Context, servers []*goredis.Client, s *goredis.Script, keys []string, args ...any) (sum int, err error) {
	replies := make(chan *goredis.Cmd, len(servers))
	for _, server := range servers[1:] {
		go func() { replies <- s.Run(ctx, server, keys, args...) }()
	}
	replies <- s.Run(ctx, servers[0], keys, args...)
	for range servers {
		n, replyErr := (<-replies).Int()
		sum, err = sum+n, errors.Join(err, replyErr)
	}
	return sum, err
}

// barePostgres locks by marking a row as held and incrementing its fencing token, and unlocks by clearing the mark and
// sending a notification. A waiter retries when it is notified.
func barePostgres(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	conn, err := pgx.Connect(ctx, postgresURL(addrs, ""))
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, func() error { return conn.Close(context.Background()) })
	if _, err := conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS bare (name text PRIMARY KEY, held boolean, token bigint)"); err != nil {
		return nil, err
	}
	released := make(chan struct{}, 1)
	if env.clients > 1 {
		sub, err := pgx.Connect(ctx, postgresURL(addrs, ""))
		if err != nil {
			return nil, err
		}
		if _, err := sub.Exec(ctx, "LISTEN bare"); err != nil {
			return nil, errors.Join(err, sub.Close(ctx))
		}
		c.listen(released, sub.PgConn().Conn().Close, func() error { _, err := sub.WaitForNotification(context.Background()); return err })
	}
	const (
		acquire = "UPDATE bare SET held = true, token = token + 1 WHERE name = $1 AND NOT held"
		release = "UPDATE bare SET held = false WHERE name = $1 RETURNING pg_notify('bare', name)"
	)
	if _, err := conn.Exec(ctx, "INSERT INTO bare VALUES ($1, false, 0) ON CONFLICT DO NOTHING", env.name); err != nil {
		return nil, err
	}
	return func(ctx context.Context, granted func()) error {
		for {
			drain(released)
			tag, err := conn.Exec(ctx, acquire, env.name)
			if err != nil {
				return err
			}
			if tag.RowsAffected() > 0 {
				granted()
				_, err = conn.Exec(ctx, release, env.name)
				return err
			}
			if err := awaitNotifications(ctx, released, 1); err != nil {
				return err
			}
		}
	}, nil
}

// listen signals notify for each message that next receives, until c is closed. It drops signals if notify is full.
func (c *clientSet) listen(notify chan<- struct{}, closeConn, next func() error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for next() == nil {
			select {
			case notify <- struct{}{}:
			default:
			}
		}
	}()
	c.closers = append(c.closers, func() error {
		defer func() { <-done }()
		return closeConn()
	})
}

func drain(notify <-chan struct{}) {
	for len(notify) > 0 {
		<-notify
	}
}

func awaitNotifications(ctx context.Context, notify <-chan struct{}, n int) error {
	for range n {
		select {
		case <-notify:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
