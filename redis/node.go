package redis

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/notifier"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A node runs lock operations on one Redis deployment: a server, a Sentinel-managed master or a cluster. It is safe for
// concurrent use.
type node struct {
	client           redis.UniversalClient
	layout           layout
	notifier         *notifier.Notifier
	owned            bool // closing the node closes the client
	inRedlock        bool // the node is one of a Redlock's independent servers
	warn             func(problem string)
	safety           safety
	migrationWarning sync.Once // see warnMigrating
	servedSlots      sync.Map  // set of the hash tags of slots in which a script has succeeded
	lastKeys         atomic.Pointer[lockKeys]
	scratch          scratch.Names

	sawMaster    atomic.Bool               // the last listing was served by a master
	foundReplica atomic.Pointer[time.Time] // when a new connection last led to a replica
	recovery     recovery

	closed  atomic.Bool
	workers lifetime.Group // runs requests
}

func newNode(client redis.UniversalClient, o *Options, owned bool) *node {
	return &node{
		client: client, layout: layout{o.Prefix}, notifier: newNotifier(client), owned: owned, warn: o.Warn,
		safety: safety{accepts: func(risk string) bool { return slices.Contains(o.Accept, risk) }},
	}
}

// poolSize returns the number of connections per server. All requests to a cluster may go to the same server.
func (n *node) poolSize() int {
	var size, active int
	switch c := n.client.(type) {
	case *redis.Client:
		size, active = c.Options().PoolSize, c.Options().MaxActiveConns
	case *redis.ClusterClient:
		size, active = c.Options().PoolSize, c.Options().MaxActiveConns
	}
	if active > 0 {
		return min(size, active)
	}
	return size
}

// close waits for requests in flight, which the client's own timeouts bound.
func (n *node) close() error {
	err := n.scratch.Remove(n.deleteCounter)
	wasClosed := n.closed.Swap(true)
	if wasClosed {
		return nil
	}
	n.workers.Close()
	n.notifier.Close()
	if n.owned {
		err = oneline.Join(err, n.client.Close())
	}
	n.workers.Stop()
	return err
}

// deleteCounter deletes the fencing token counter of a scratch lock, which no other lock shares.
func (n *node) deleteCounter(ctx context.Context, name string) error {
	_, err := call(ctx, n, func(ctx context.Context) (int64, error) { return n.client.Del(ctx, n.layout.keys(name)[2]).Result() })
	return err
}

// call runs a request and returns when it completes or ctx is done. The request runs in another goroutine because
// go-redis ignores cancellation, and by default also deadlines.
func call[T any](ctx context.Context, n *node, request func(ctx context.Context) (T, error)) (T, error) {
	type outcome struct {
		reply T
		err   error
	}
	var zero T
	if err := ctx.Err(); err != nil {
		return zero, err
	}
	done := make(chan outcome, 1)
	if !n.workers.GoPooled(func() {
		reply, err := request(ctx)
		done <- outcome{reply, n.mapError(err)}
	}) {
		return zero, driver.ErrClosed
	}
	select {
	case o := <-done:
		return o.reply, blameDeadline(ctx, o.err)
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}

// blameDeadline returns the context's error instead of err if the socket's timer fired before the context's.
func blameDeadline(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); ok && errors.Is(err, os.ErrDeadlineExceeded) && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return err
}

// maxDirectWait is how long callDirectly may ignore a cancellation.
const maxDirectWait = time.Second

// callDirectly is like call, but saves the switch to another goroutine if go-redis will honor a deadline that is near.
func callDirectly[T any](ctx context.Context, n *node, request func(ctx context.Context) (T, error)) (T, error) {
	deadline, limited := ctx.Deadline()
	client, single := n.client.(*redis.Client)
	if !limited || time.Until(deadline) > maxDirectWait || ctx.Err() != nil || !single || !client.Options().ContextTimeoutEnabled {
		return call(ctx, n, request)
	}
	reply, err := request(ctx)
	return reply, blameDeadline(ctx, n.mapError(err))
}

// noScriptingReply matches the error from a server that lacks the scripting commands.
var noScriptingReply = lazyregexp.New(`(?i)^ERR unknown command .?(evalsha|eval|script)\b`)

// mapError is like classifyError, but returns a configuration error if the reply shows that the client is connected to
// the wrong kind of server.
func (n *node) mapError(err error) error {
	if err == nil {
		return nil
	}
	var reply redis.Error
	if _, single := n.client.(*redis.Client); !single || !errors.As(err, &reply) {
		return classifyError(err)
	}
	text := reply.Error()
	clusterNode := strings.HasPrefix(text, "MOVED ") || strings.HasPrefix(text, "ASK ")
	scriptless := noScriptingReply().MatchString(text)
	switch {
	case !clusterNode && !scriptless:
		return classifyError(err)
	case !n.owned && clusterNode:
		return &recipes.InvalidError{Field: "client", Problem: "is connected to a single Redis Cluster node: use a *redis.ClusterClient"}
	case !n.owned:
		return &recipes.InvalidError{Field: "client", Problem: "is connected to a server that does not support scripts, such as a Sentinel"}
	case n.inRedlock && clusterNode:
		return invalidURL("points to a Redis Cluster node: Redlock requires independent servers")
	case n.inRedlock:
		return invalidURL("points to a server that does not support scripts, such as a Sentinel")
	case clusterNode:
		return invalidURL("points to a Redis Cluster node: add cluster=true")
	default:
		return invalidURL("points to a server that does not support scripts: if it is a Sentinel, add master=NAME")
	}
}

// classifyError converts a go-redis error to the matching error of package driver or recipes, if there is one.
func classifyError(err error) error {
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
		return counterError(counter)
	}
	for _, prefix := range []string{"NOAUTH", "WRONGPASS", "DENIED", "ERR AUTH", "ERR invalid password"} {
		if strings.HasPrefix(reply.Error(), prefix) {
			return reach.Denied(err, err.Error())
		}
	}
	// A command or key was denied, possibly inside a script. The wording depends on the server's version.
	for _, text := range []string{"NOPERM", "The user executing the script can't", "ACL failure in script"} {
		if strings.Contains(reply.Error(), text) {
			cause, _, _ := strings.Cut(err.Error(), " script: ") // a hash and a line number follow
			return reach.Denied(err, cause+`: run "ACL LOG" to see what was denied, and add the ACL rules in docs/reference/permissions.md`)
		}
	}
	return explainRefusal(err)
}

// errReservedName is the error for a lock whose key matches reservedKey.
var errReservedName = &recipes.InvalidError{Field: "name", Problem: `starts with "{NUMBER}lockctl:", which is reserved for fencing tokens and lock metadata`}

// counterError returns the error for a fencing token counter that cannot be increased.
func counterError(key string) error {
	return fmt.Errorf("%w: the fencing token counter %s has reached its maximum: delete that key", recipes.ErrInvalid, key)
}

// A noRetryCmd is a command that go-redis does not retry.
type noRetryCmd struct{ *redis.Cmd }

// NoRetry disables go-redis's retries for the command.
func (noRetryCmd) NoRetry() bool { return true }

// A cancelableArg is an argument that keeps its command from being sent once ctx is done. go-redis does not check the
// context after a connection's handshake, so an abandoned acquire request could follow the release that is meant to undo
// it. Encoding the arguments is the last step before the write.
type cancelableArg struct {
	ctx  context.Context
	text string
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (a cancelableArg) MarshalBinary() ([]byte, error) { return []byte(a.text), a.ctx.Err() }

// String returns the text, for hooks that log commands.
func (a cancelableArg) String() string { return a.text }

// run runs a script that may write.
func (n *node) run(ctx context.Context, s script, keys []string, args ...string) (any, error) {
	return n.inSlot(ctx, keys, func(ctx context.Context) (any, error) { return n.evalOnMaster(ctx, s, keys, args) })
}

// inSlot runs a request for a lock's keys. MOVED from a server that used to have the slot is transient: a failover may have
// replaced it.
func (n *node) inSlot(ctx context.Context, keys []string, request func(context.Context) (any, error)) (any, error) {
	slot, _, _ := strings.Cut(keys[1], "}")
	reply, err := call(ctx, n, func(ctx context.Context) (any, error) {
		reply, err := n.awaitMigration(ctx, request)
		switch _, served := n.servedSlots.Load(slot); {
		case err == nil || errors.Is(err, redis.Nil):
			if !served {
				n.servedSlots.Store(slot, nil)
			}
			return reply, nil
		case served && redis.HasErrorPrefix(err, "MOVED"):
			return nil, errors.New("the server no longer owns the lock's hash slot: " + err.Error())
		}
		return reply, err
	})
	n.reloadSlotsAfterFailure(err)
	return reply, err
}

// awaitMigration retries a request while a cluster migrates its slot, because neither server has all of the keys then.
func (n *node) awaitMigration(ctx context.Context, request func(context.Context) (any, error)) (any, error) {
	for delay := minMigrationDelay; ; delay = min(2*delay, maxMigrationDelay) {
		reply, err := request(ctx)
		if err == nil || !redis.IsTryAgainError(err) {
			return reply, err
		}
		n.warnMigrating()
		if retry.Sleep(ctx, delay) != nil {
			return nil, fmt.Errorf("the cluster is migrating the lock's hash slot to another server: %w", err)
		}
	}
}

const (
	minMigrationDelay = 10 * time.Millisecond
	maxMigrationDelay = 500 * time.Millisecond
)

// warnMigrating warns, once, that the cluster is migrating slots.
func (n *node) warnMigrating() {
	if n.warn != nil {
		n.migrationWarning.Do(func() {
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
		if s.acquires {
			request[len(request)-1] = cancelableArg{ctx, args[len(args)-1]}
		}
		cmd := redis.NewCmd(ctx, request...)
		err := server.Process(ctx, noRetryCmd{cmd})
		return cmd.Val(), err
	}
	reply, err := send("evalsha", s.sha)
	if err != nil && redis.HasErrorPrefix(err, "NOSCRIPT") {
		return send("eval", s.source)
	}
	return reply, err
}

// milliseconds formats ttl in milliseconds. It rounds up, so that the key never expires early.
func milliseconds(ttl time.Duration) string {
	return strconv.FormatInt(int64((ttl+time.Millisecond-1)/time.Millisecond), 10)
}

// lockKeys holds the keys and the channel of a lock.
type lockKeys struct {
	name, channel string
	keys          []string
	reserved      bool // the lock's key matches reservedKey
}

// keysOf returns a lock's keys. It caches the last result, because consecutive calls usually name the same lock.
func (n *node) keysOf(name string) *lockKeys {
	k := n.lastKeys.Load()
	if k == nil || k.name != name {
		k = &lockKeys{name, n.layout.channel(name), n.layout.keys(name), reservedKey().MatchString(n.layout.lockKey(name))}
		n.lastKeys.Store(k)
	}
	return k
}

// acquire runs s, which is acquireScript or voteScript.
func (n *node) acquire(ctx context.Context, s script, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	k := n.keysOf(want.Name)
	if k.reserved {
		return want, errReservedName
	}
	if err := n.checkHolder(ctx, k.keys[0], ttl); err != nil {
		return want, err
	}
	reply, err := n.run(ctx, s, k.keys, want.ID, milliseconds(ttl), string(want.Value), n.restartArg())
	if err != nil {
		return want, err
	}
	if !n.inRedlock {
		n.scratch.Add(want.Name)
	}
	if now, ok := reply.(string); ok { // the lock was free
		want.Left = ttl
		if !n.inRedlock {
			want.Token = parseToken(now)
		}
		want.Created = parseTime(now)
		return want, nil
	}
	got, err := parseLease(want.Name, reply)
	if err == nil && got.ID != want.ID {
		return got, driver.ErrTaken
	}
	got.Value = want.Value
	return got, err
}

func (n *node) renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	if err := n.checkTTL(ctx, n.keysOf(l.Name).keys[0], ttl); err != nil {
		return err
	}
	err := n.modify(ctx, renewScript, n.keysOf(l.Name).keys[:2], l.ID, milliseconds(ttl), string(l.Value), decimal(l.Token), milliseconds(l.MaxTTL))
	n.dropIdleAfterTimeout(err)
	return err
}

func (n *node) reassign(ctx context.Context, l driver.Lease, id string) error {
	return n.modify(ctx, reassignScript, n.keysOf(l.Name).keys[:2], l.ID, id)
}

// release releases l. If anyAttempt is set, it also matches l.ID followed by a Redlock attempt number.
func (n *node) release(ctx context.Context, l driver.Lease, anyAttempt bool) error {
	mode := "0"
	switch {
	case anyAttempt:
		mode = "1"
	case l.Token != 0: // only real locks have fencing tokens
		mode = "2"
	}
	k := n.keysOf(l.Name)
	return n.modify(ctx, releaseScript, k.keys[:2], l.ID, k.channel, mode)
}

// modify runs a script that changes a held lease, and converts the reply to an error.
func (n *node) modify(ctx context.Context, s script, keys []string, args ...string) error {
	reply, err := n.run(ctx, s, keys, args...)
	switch {
	case err != nil:
		return err
	case reply == int64(0):
		return driver.ErrGone
	case reply == withoutExpiry, reply == anotherType:
		return &recipes.InvalidError{Field: "name", Problem: fmt.Sprintf("refers to %s, which is not a lock: remove it with the application that created it", foreignKeyDescriptions[reply])}
	}
	return nil
}

// foreignKeyDescriptions describes the keys that occupy a lock's name but are not locks.
var foreignKeyDescriptions = map[any]string{
	withoutExpiry: "a key without an expiry",
	anotherType:   "a non-string key",
	restartHolder: "a possible holder before a restart",
}

// parseLease parses the reply of the Lua function describe, which has already sanitized what other programs may have
// written. An invalid fencing token or time becomes zero.
func parseLease(name string, reply any) (driver.Lease, error) {
	l := driver.Lease{Name: name}
	fields, ok := reply.([]any)
	if !ok || len(fields) != 6 {
		return l, errors.New("malformed reply from the server")
	}
	texts := make([]string, len(fields))
	for i, f := range fields {
		texts[i], _ = f.(string) // numbers are read separately
	}
	left, _ := fields[1].(int64)
	l.ID, l.Left = texts[0], time.Duration(min(max(left, 0), maxLeftMillis))*time.Millisecond
	if fields[2] != int64(1) {
		if what := foreignKeyDescriptions[l.ID]; what != "" {
			l.Value = []byte(what)
		}
		return l, nil
	}
	l.Token, l.Created, l.Value = parseToken(texts[3]), parseTime(texts[4]), []byte(texts[5])
	return l, nil
}

// parseToken parses a fencing token, and returns 0 if it is invalid.
func parseToken(text string) uint64 {
	token, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0
	}
	return token
}

// parseTime parses a time in Unix microseconds. It returns the zero time if text is invalid, as it is when the metadata
// was lost.
func parseTime(text string) time.Time {
	since, err := strconv.ParseInt(text, 10, 64)
	if err != nil || since <= 0 || since >= maxUnixMicro {
		return time.Time{}
	}
	return time.UnixMicro(since).UTC()
}

const (
	maxLeftMillis = int64(math.MaxInt64 / time.Millisecond) // the largest time.Duration
	maxUnixMicro  = 253402300800 * 1e6                      // the year 10000, which JSON cannot encode
)
