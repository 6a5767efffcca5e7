package main

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5"
	goredis "github.com/redis/go-redis/v9"
)

// bareRedis sets a key that is not there, and deletes it and says so. Who finds it there waits for the message.
func bareRedis(ctx context.Context, c *crew, at site, addrs []string) (turn, error) {
	client := dialGoRedis(c, addrs[0])
	name := "bare:" + at.name
	var released <-chan *goredis.Message
	if at.clients > 1 {
		heard := client.Subscribe(ctx, name)
		c.closers = append(c.closers, heard.Close)
		if _, err := heard.Receive(ctx); err != nil { // that it has subscribed
			return nil, err
		}
		released = heard.Channel()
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
		_, err := client.Pipelined(ctx, func(both goredis.Pipeliner) error {
			both.Del(ctx, name)
			both.Publish(ctx, name, "")
			return nil
		})
		return err
	}, nil
}

// What the stored form of a lock asks of a server: a note of the owner, a token unless it is one of a Redlock, and a
// release that compares and tells.
var (
	takeScript = goredis.NewScript(`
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

// sameOnRedis runs those scripts on one server, or on all of a Redlock. A waiter tries again when a majority has told of
// a release.
func sameOnRedis(ctx context.Context, c *crew, at site, addrs []string) (turn, error) {
	name, quorum := "same:"+at.name, len(addrs)/2+1
	keys := []string{name, name + ":note", name + ":token"}
	if len(addrs) > 1 {
		keys = keys[:2]
	}
	var servers []*goredis.Client
	for _, addr := range addrs {
		servers = append(servers, dialGoRedis(c, addr))
	}
	released := make(chan struct{}, quorum)
	for i := 0; i < len(servers) && at.clients > 1; i++ {
		heard := servers[i].Subscribe(ctx, name)
		if _, err := heard.Receive(ctx); err != nil { // that it has subscribed
			return nil, errors.Join(err, heard.Close())
		}
		c.listen(released, heard.Close, func() error { _, err := heard.Receive(context.Background()); return err })
	}
	id, ttl := rand.Text(), strconv.FormatInt(sessionTTL.Milliseconds(), 10)
	return func(ctx context.Context, granted func()) error {
		for {
			drain(released)
			votes, err := onEach(ctx, servers, takeScript, keys, id, ttl, note)
			if votes >= quorum {
				granted()
			}
			if votes > 0 && err == nil {
				_, err = onEach(ctx, servers, releaseScript, keys[:2], id)
			}
			if votes >= quorum || err != nil {
				return err
			}
			if err := await(ctx, released, quorum); err != nil {
				return err
			}
		}
	}, nil
}

// onEach runs a script on all servers at the same time, and returns the sum of what they say.
func onEach(ctx context.Context, servers []*goredis.Client, s *goredis.Script, keys []string, args ...any) (sum int, err error) {
	replies := make(chan *goredis.Cmd, len(servers))
	for _, server := range servers[1:] {
		go func() { replies <- s.Run(ctx, server, keys, args...) }() // waited for below
	}
	replies <- s.Run(ctx, servers[0], keys, args...)
	for range servers {
		n, failed := (<-replies).Int()
		sum, err = sum+n, errors.Join(err, failed)
	}
	return sum, err
}

// barePostgres takes a row and counts its token, and frees it and says so. Who finds it taken waits for that.
func barePostgres(ctx context.Context, c *crew, at site, addrs []string) (turn, error) {
	conn, err := pgx.Connect(ctx, postgresURL(addrs, ""))
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, func() error { return conn.Close(context.Background()) })
	if _, err := conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS bare (name text PRIMARY KEY, held boolean, token bigint)"); err != nil {
		return nil, err
	}
	released := make(chan struct{}, 1)
	if at.clients > 1 {
		heard, err := pgx.Connect(ctx, postgresURL(addrs, ""))
		if err != nil {
			return nil, err
		}
		if _, err := heard.Exec(ctx, "LISTEN bare"); err != nil {
			return nil, errors.Join(err, heard.Close(ctx))
		}
		c.listen(released, heard.PgConn().Conn().Close, func() error { _, err := heard.WaitForNotification(context.Background()); return err })
	}
	const (
		take    = "UPDATE bare SET held = true, token = token + 1 WHERE name = $1 AND NOT held"
		release = "UPDATE bare SET held = false WHERE name = $1 RETURNING pg_notify('bare', name)"
	)
	if _, err := conn.Exec(ctx, "INSERT INTO bare VALUES ($1, false, 0) ON CONFLICT DO NOTHING", at.name); err != nil {
		return nil, err
	}
	return func(ctx context.Context, granted func()) error {
		for {
			drain(released)
			done, err := conn.Exec(ctx, take, at.name)
			if err != nil {
				return err
			}
			if done.RowsAffected() > 0 {
				granted()
				_, err = conn.Exec(ctx, release, at.name)
				return err
			}
			if err := await(ctx, released, 1); err != nil {
				return err
			}
		}
	}, nil
}

// listen tells of each message that next receives, as far as there is room, until the crew is closed.
func (c *crew) listen(told chan<- struct{}, hangUp, next func() error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for next() == nil {
			select {
			case told <- struct{}{}:
			default:
			}
		}
	}()
	c.closers = append(c.closers, func() error {
		defer func() { <-ended }()
		return hangUp()
	})
}

func drain(told <-chan struct{}) {
	for len(told) > 0 {
		<-told
	}
}

func await(ctx context.Context, told <-chan struct{}, times int) error {
	for range times {
		select {
		case <-told:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
