package redis

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A node is a server, or a cluster of them, and what can be asked of it. All its
// methods may be called at the same time.
type node struct {
	client   redis.UniversalClient
	layout   layout
	listener *listener
	owned    bool // the client is closed with the node
	redlock  bool // it is one of several that know nothing of each other
	warn     func(problem string)
	evicting sync.Once // for one warning
	moving   sync.Once // for another
	served   sync.Map  // the slots in which a script has run, by their tags
	last     atomic.Pointer[lockKeys]

	sawMaster    atomic.Bool               // the last listing was served by a master
	foundReplica atomic.Pointer[time.Time] // when a new connection last led to a replica

	mu      sync.Mutex
	closed  bool
	done    chan struct{}  // closed by close
	workers *lifetime.Pool // run requests
	wg      sync.WaitGroup // of workers
}

func newNode(client redis.UniversalClient, o *Options, owned bool) *node {
	n := &node{client: client, layout: layout{o.Prefix}, listener: newListener(client), owned: owned, warn: o.Warn, done: make(chan struct{})}
	n.workers = lifetime.NewPool(&n.wg, n.done)
	return n
}

// close waits for requests in flight, which the client's own timeouts bound.
func (n *node) close() error {
	n.mu.Lock()
	closed := n.closed
	n.closed = true
	n.mu.Unlock()
	if closed {
		return nil
	}
	close(n.done)
	n.listener.close()
	var err error
	if n.owned {
		err = n.client.Close()
	}
	n.wg.Wait()
	return err
}

// start runs f in a worker that close waits for. It reports false if the node is closed.
func (n *node) start(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		n.workers.Go(f)
	}
	return !n.closed
}

// ask runs a request and returns when it completes or the context ends. The request runs in another goroutine
// because go-redis ignores cancellation, and by default also deadlines.
func ask[T any](ctx context.Context, n *node, request func(ctx context.Context) (T, error)) (T, error) {
	type outcome struct {
		reply T
		err   error
	}
	var none T
	if err := ctx.Err(); err != nil {
		return none, err
	}
	done := make(chan outcome, 1)
	if !n.start(func() {
		reply, err := request(ctx)
		done <- outcome{reply, n.failed(err)}
	}) {
		return none, driver.ErrClosed
	}
	select {
	case o := <-done:
		if deadline, ok := ctx.Deadline(); ok && errors.Is(o.err, os.ErrDeadlineExceeded) && !time.Now().Before(deadline) {
			return none, context.DeadlineExceeded // the socket's timer fired before the context's
		}
		return o.reply, o.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// noScripts is the answer of a server that does not know the commands for scripts.
var noScripts = regexp.MustCompile(`(?i)^ERR unknown command .?(evalsha|eval|script)\b`)

// failed is the driver's error for one of the client. What says that the server is not what it
// was taken for is the caller's mistake.
func (n *node) failed(err error) error {
	if err == nil {
		return nil
	}
	var reply redis.Error
	if _, single := n.client.(*redis.Client); !single || !errors.As(err, &reply) {
		return failed(err)
	}
	text := reply.Error()
	member := strings.HasPrefix(text, "MOVED ") || strings.HasPrefix(text, "ASK ")
	scriptless := noScripts.MatchString(text)
	switch {
	case !member && !scriptless:
		return failed(err)
	case !n.owned && member:
		return &recipes.InvalidError{Field: "client", Problem: "is connected to a single Redis Cluster node: use a *redis.ClusterClient"}
	case !n.owned:
		return &recipes.InvalidError{Field: "client", Problem: "is connected to a server that does not support scripts, such as a Sentinel"}
	case n.redlock && member:
		return invalid("points to a Redis Cluster node: Redlock requires independent servers")
	case n.redlock:
		return invalid("points to a server that does not support scripts, such as a Sentinel")
	case member:
		return invalid("points to a Redis Cluster node: add cluster=true")
	default:
		return invalid("points to a server that does not support scripts: if it is a Sentinel, add master=NAME")
	}
}

// failed is the driver's error for one of the client.
func failed(err error) error {
	var reply redis.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, redis.ErrClosed):
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	case !errors.As(err, &reply):
		return err
	}
	if counter, ok := strings.CutPrefix(reply.Error(), "COUNTER "); ok {
		return &reach.Error{Text: fmt.Sprintf("%v: the fencing token counter %s has reached its maximum: delete that key", recipes.ErrInvalid, counter), Kind: recipes.ErrInvalid, Cause: err}
	}
	for _, refusal := range []string{"NOAUTH", "WRONGPASS", "NOPERM", "DENIED", "ERR AUTH", "ERR invalid password"} {
		if strings.HasPrefix(reply.Error(), refusal) {
			return reach.Denied(err, err.Error())
		}
	}
	if strings.Contains(reply.Error(), "NOPERM") || strings.Contains(reply.Error(), "can't run this command") { // in a script
		return reach.Denied(err, err.Error())
	}
	return err
}

// A once is a command that the client does not repeat by itself.
type once struct{ *redis.Cmd }

// NoRetry tells the client so.
func (once) NoRetry() bool { return true }

// run runs a script that may write.
func (n *node) run(ctx context.Context, s script, keys []string, args ...string) (any, error) {
	return n.inSlot(ctx, keys, func(ctx context.Context) (any, error) { return n.evalOnMaster(ctx, s, keys, args) })
}

// inSlot runs a request for a lock's keys. It retries while a cluster migrates the lock's slot, because neither server has
// all of the keys then. MOVED from a server that used to have the slot is transient: a failover may have replaced it.
func (n *node) inSlot(ctx context.Context, keys []string, request func(context.Context) (any, error)) (any, error) {
	slot, _, _ := strings.Cut(keys[1], "}")
	return ask(ctx, n, func(ctx context.Context) (any, error) {
		for pause := firstMovingPause; ; pause = min(2*pause, lastMovingPause) {
			reply, err := request(ctx)
			switch _, served := n.served.Load(slot); {
			case err == nil || errors.Is(err, redis.Nil):
				if !served {
					n.served.Store(slot, nil)
				}
				return reply, nil
			case served && redis.HasErrorPrefix(err, "MOVED"):
				return nil, errors.New("the server no longer owns the lock's hash slot: " + err.Error())
			case !redis.IsTryAgainError(err):
				return reply, err
			}
			n.tellMoving()
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return nil, fmt.Errorf("the cluster is migrating the lock's hash slot to another server: %w", err)
			}
		}
	})
}

const (
	firstMovingPause = 10 * time.Millisecond
	lastMovingPause  = 500 * time.Millisecond
)

// tellMoving tells Options.Warn, once.
func (n *node) tellMoving() {
	if n.warn != nil {
		n.moving.Do(func() {
			n.warn("the cluster is migrating hash slots: locks in those slots cannot be acquired until the migration completes")
		})
	}
}

// eval runs a script at most once, because recipes interprets the reply to a release differently after a retry. It
// sends the source to a server that has not cached it.
func eval(ctx context.Context, server commander, s script, keys, args []string) (any, error) {
	send := func(command, script string) (any, error) {
		request := append(make([]any, 0, 3+len(keys)+len(args)), command, script, strconv.Itoa(len(keys)))
		for _, text := range slices.Concat(keys, args) {
			request = append(request, text)
		}
		cmd := redis.NewCmd(ctx, request...)
		err := server.Process(ctx, once{cmd})
		return cmd.Val(), err
	}
	reply, err := send("evalsha", s.sum)
	if err != nil && redis.HasErrorPrefix(err, "NOSCRIPT") {
		return send("eval", s.source)
	}
	return reply, err
}

// milliseconds of a TTL, rounded up: what the server keeps is never less.
func milliseconds(ttl time.Duration) string {
	return strconv.FormatInt(int64((ttl+time.Millisecond-1)/time.Millisecond), 10)
}

// lockKeys are what the layout says of a lock.
type lockKeys struct {
	name, channel string
	keys          []string
	reserved      bool // the lock's key accompanies other locks
}

// keysOf remembers those of the last lock, which is mostly the next one too.
func (n *node) keysOf(name string) *lockKeys {
	k := n.last.Load()
	if k == nil || k.name != name {
		k = &lockKeys{name, n.layout.channel(name), n.layout.keys(name), reserved.MatchString(n.layout.lock(name))}
		n.last.Store(k)
	}
	return k
}

// take runs acquire or vote.
func (n *node) take(ctx context.Context, s script, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	k := n.keysOf(want.Name)
	if k.reserved {
		return want, &recipes.InvalidError{Field: "name", Problem: `starts with "{NUMBER}lockctl:", which is reserved for fencing tokens and lock metadata`}
	}
	n.warnOfEviction(ctx)
	reply, err := n.run(ctx, s, k.keys, want.ID, milliseconds(ttl), string(want.Value))
	if err != nil {
		return want, err
	}
	if now, ok := reply.(string); ok { // the lock was free
		want.Left = ttl
		if !n.redlock {
			want.Token = readToken(now)
		}
		want.Created = readTime(now)
		return want, nil
	}
	got, err := readLease(want.Name, reply)
	if err == nil && got.ID != want.ID {
		return got, driver.ErrTaken
	}
	got.Value = want.Value
	return got, err
}

func (n *node) renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	return n.change(ctx, renew, n.keysOf(l.Name).keys[:2], l.ID, milliseconds(ttl), string(l.Value), strconv.FormatUint(l.Token, 10))
}

// release releases the lease, of any attempt if attempts is set.
func (n *node) release(ctx context.Context, l driver.Lease, attempts bool) error {
	flag := "0"
	switch {
	case attempts:
		flag = "1"
	case l.Token != 0: // which only locks have
		flag = "2"
	}
	k := n.keysOf(l.Name)
	return n.change(ctx, release, k.keys[:2], l.ID, k.channel, flag)
}

// change runs a script that tells whether it has done something, or what it has left alone.
func (n *node) change(ctx context.Context, s script, keys []string, args ...string) error {
	reply, err := n.run(ctx, s, keys, args...)
	switch {
	case err != nil:
		return err
	case reply == int64(0):
		return driver.ErrGone
	case reply == withoutExpiry, reply == anotherType:
		return &recipes.InvalidError{Field: "name", Problem: fmt.Sprintf("refers to %s, which is not a lock: remove it with the application that created it", explain[reply])}
	}
	return nil
}

// explain says what is at a lock's key and is none of this package.
var explain = map[any]string{
	withoutExpiry: "a key without an expiry",
	anotherType:   "a non-string key",
}

// readLease reads what scripts tell of a lock. They have looked at what others may have written. A token
// or a time that is none is left out.
func readLease(name string, reply any) (driver.Lease, error) {
	l := driver.Lease{Name: name}
	fields, ok := reply.([]any)
	if !ok || len(fields) != 6 {
		return l, errors.New("malformed reply from the server")
	}
	texts := make([]string, len(fields))
	for i, f := range fields {
		texts[i], _ = f.(string) // or a number
	}
	left, _ := fields[1].(int64)
	l.ID, l.Left = texts[0], time.Duration(min(max(left, 0), longestLeft))*time.Millisecond
	if fields[2] != int64(1) {
		if what := explain[l.ID]; what != "" {
			l.Value = []byte(what)
		}
		return l, nil
	}
	l.Token, l.Created, l.Value = readToken(texts[3]), readTime(texts[4]), []byte(texts[5])
	return l, nil
}

// readToken is 0 for what is no token.
func readToken(text string) uint64 {
	token, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0
	}
	return token
}

// readTime is zero for what is no time: it may have been lost.
func readTime(text string) time.Time {
	since, err := strconv.ParseInt(text, 10, 64)
	if err != nil || since <= 0 || since >= latest {
		return time.Time{}
	}
	return time.UnixMicro(since).UTC()
}

const (
	longestLeft = int64(math.MaxInt64 / time.Millisecond)
	latest      = 253402300800 * 1e6 // the year 10000, which times in JSON can't have, in microseconds
)
