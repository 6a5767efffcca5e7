package redis

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ops implements txstore.Ops with the scripts in the lua directory. This file has the requests and the writes.
type ops struct {
	node     *node
	failover *failoverCheck // may be nil
	servers  txstore.Failovers
	doubt    doubt
	keys     []string             // the data hash and the index, for placeKeys
	sharded  atomic.Pointer[bool] // the result of enforcesSlots
}

var _ txstore.Ops = (*ops)(nil)

// failures maps the outcomes of scripts to errors.
var failures = map[string]error{
	"over": driver.ErrSessionOver, "gone": driver.ErrGone, "taken": driver.ErrTaken, "conflict": driver.ErrConflict,
	"occupied": driver.ErrOccupied, "duplicate": txstore.ErrDuplicate, "outdated": txstore.ErrCursorExpired,
	"expired": txstore.ErrExpired, "behind": errIndexBehind, "stale": errIndexStale,
}

// keysFor returns the keys for a request about a queue.
func (o *ops) keysFor(q driver.Queue) []string {
	if q.Space != driver.SpaceLock {
		return o.keys
	}
	return slices.Concat(o.keys, o.node.keysOf(q.Name).keys)
}

// run runs a script on the master. The reply starts after the outcome.
func (o *ops) run(ctx context.Context, s recipeScript, keys []string, args ...string) (r *reply, outcome string) {
	result, err := call(ctx, o.node, o.request(s, keys, args))
	return newReply(result, err, keys)
}

func (o *ops) request(s recipeScript, keys, args []string) func(context.Context) (any, error) {
	args = append([]string{o.node.layout.prefix, o.node.restartArg()}, args...)
	return func(ctx context.Context) (any, error) {
		placed, err := o.placeKeys(ctx, keys)
		if err != nil {
			return nil, err
		}
		result, err := o.node.awaitMigration(ctx, func(ctx context.Context) (any, error) { return o.node.evalOnMaster(ctx, s(), placed, args) })
		o.node.reloadSlotsAfterFailure(err)
		return result, err
	}
}

// newReply converts the result of a script that was called with the given keys.
func newReply(result any, err error, keys []string) (r *reply, outcome string) {
	r = &reply{err: &err}
	if err != nil {
		if refusalCode(err) == "OOM" { // only a script's first write can fail in this way
			err = refused(err)
		}
		return r, ""
	}
	r.elements, _ = result.([]any)
	if outcome = r.text(); outcome == "counter" {
		err = counterError(keys[len(keys)-1])
	} else if err == nil {
		err = failures[outcome]
	}
	return r, outcome
}

// write is like run, for callers that need only the reply.
func (o *ops) write(ctx context.Context, s recipeScript, keys []string, args ...string) *reply {
	r, _ := o.run(ctx, s, keys, args...)
	return r
}

// refused marks an error as permanent.
func refused(err error) error {
	return &reach.Error{Text: err.Error(), Kind: driver.ErrRefused, Cause: err}
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

func flag(set bool) string {
	if set {
		return "1"
	}
	return "0"
}

// appendValue appends a register's value, unless it is nil, which deletes the register.
func appendValue(args []string, value []byte) []string {
	if value == nil {
		return args
	}
	return append(args, string(value))
}

func (o *ops) OpenSession(ctx context.Context, session string, ttl time.Duration) error {
	if err := o.node.checkHolder(ctx, o.anyKey(), ttl); err != nil {
		return err
	}
	r := o.write(ctx, openSessionScript, o.keys, session, milliseconds(ttl))
	o.servers.Observe(r.text())
	return *r.err
}

// Renew costs one request per page of the session's entries.
func (o *ops) Renew(ctx context.Context, session string, ttl time.Duration) (renewal txstore.Renewal, err error) {
	if err := o.node.checkTTL(ctx, o.anyKey(), ttl); err != nil {
		return renewal, err
	}
	for after, target := "", int64(0); ; {
		r := o.write(ctx, renewSessionScript, o.keys, session, milliseconds(ttl), after, strconv.FormatInt(target, 10))
		o.servers.Observe(r.text())
		renewal.Expiries = r.expiries()
		for lost := r.list(); lost.more(); {
			renewal.Lost = append(renewal.Lost, lost.row(lost.text()).Row)
		}
		for owned := r.list(); owned.more(); {
			f := &fields{owned.text(), r.err}
			id, key := f.text(), f.key()
			key.ID = id
			renewal.Entries = append(renewal.Entries, key)
		}
		renewal.Inbox, after, target = r.flag(), r.text(), r.number()
		switch {
		case *r.err != nil:
			o.node.dropIdleAfterTimeout(*r.err)
			return renewal, *r.err
		case after == "":
			o.failover.renewed(o.node, ttl)
			return renewal, nil
		}
	}
}

func (o *ops) EndSession(ctx context.Context, session string, ifExpired bool) (removed int, done bool, err error) {
	r := o.write(ctx, endSessionScript, o.keys, session, flag(ifExpired))
	removed, done = int(r.number()), r.flag()
	if ifExpired && refusalCode(*r.err) != "" { // a listing omits the entries instead; a session's owner keeps trying
		return 0, false, refused(*r.err)
	}
	return removed, done, *r.err
}

func (o *ops) Enter(ctx context.Context, request txstore.Enter) (txstore.Position, error) {
	if err := o.checkWrite(ctx, request.Queue.Space); err != nil {
		return txstore.Position{}, err
	}
	q := request.Queue
	if q.Space == driver.SpaceLock {
		if o.node.keysOf(q.Name).reserved {
			return txstore.Position{}, errReservedName
		}
		o.node.scratch.Add(q.Name)
	}
	for {
		r, outcome := o.run(ctx, enterScript.on(q), o.keysFor(q), enterArgs(request)...)
		if outcome != "restarted" {
			position := r.entered(outcome)
			return position, *r.err
		}
		left := time.Duration(r.number()) * time.Millisecond
		if err := retry.Sleep(ctx, left); err != nil {
			return txstore.Position{}, fmt.Errorf("%w: %w", restartError(left), err)
		}
	}
}

func enterArgs(request txstore.Enter) []string {
	args := []string{
		request.Session, strconv.Itoa(request.Lane), decimal(request.Sequence), queueMember(request.Queue), request.ID, string(request.Value),
		flag(request.Quiet),
	}
	if claim := request.Claim; claim != nil {
		args = appendValue(append(args, queueMember(claim.Register), decimal(claim.Old)), claim.Value)
	}
	return args
}

func (o *ops) Join(ctx context.Context, session string, key txstore.Key) (txstore.Row, error) {
	member := memberOf(key)
	r := o.write(ctx, joinScript, o.keysFor(key.Queue), session, member, key.ID)
	row := r.row(member)
	return row.Row, *r.err
}

func (o *ops) Update(ctx context.Context, session string, key txstore.Key, sequence uint64, value []byte) (txstore.Row, error) {
	member := memberOf(key)
	r := o.write(ctx, updateScript.on(key.Queue), o.keysFor(key.Queue), session, member, key.ID, decimal(sequence), string(value))
	row := r.row(member)
	return row.Row, *r.err
}

func (o *ops) Leave(ctx context.Context, session string, key txstore.Key) error {
	return *o.write(ctx, leaveScript.on(key.Queue), o.keysFor(key.Queue), session, memberOf(key), key.ID).err
}

func (o *ops) Complete(ctx context.Context, key txstore.Key, register txstore.Write) error {
	return *o.write(ctx, completeScript.on(register.Register), o.keys, memberOf(key), key.ID, queueMember(register.Register), decimal(register.Old), flag(register.Quiet)).err
}

func (o *ops) Swap(ctx context.Context, write txstore.Write) (txstore.Row, error) {
	if write.Value != nil {
		if err := o.checkWrite(ctx, write.Register.Space); err != nil {
			return txstore.Row{}, err
		}
	}
	send := call[any]
	if write.TTL > 0 { // a rate limiter's round has its own goroutine, and its callers can stop waiting for it
		send = callDirectly[any]
	}
	script := swapScript.on(write.Register)
	if createsItem(write) {
		script = createItemScript
	} else if needsReplica(write) {
		script = confirmedSwapScript.on(write.Register)
	}
	result, err := send(ctx, o.node, o.request(script, o.keys, swapArgs(write)))
	if needsReplica(write) {
		o.doubt.observe(err)
	}
	r, _ := newReply(result, err, o.keys)
	row := r.swapped(write.Register)
	return row, *r.err
}

func swapArgs(w txstore.Write) []string {
	return appendValue([]string{queueMember(w.Register), decimal(w.Old), flag(w.Quiet), milliseconds(w.TTL), expiryArg(w.Until)}, w.Value)
}

// expiryArg formats a txstore.Write.Until.
func expiryArg(until time.Time) string {
	if until.IsZero() {
		return "0"
	}
	return strconv.FormatInt(until.UnixMicro(), 10)
}

func (o *ops) Delete(ctx context.Context, writes []txstore.Write) ([]bool, error) {
	args := make([]string, 0, 3*len(writes))
	for _, w := range writes {
		args = append(args, queueMember(w.Register), decimal(w.Old), flag(w.Quiet))
	}
	return o.write(ctx, deleteScript, o.keys, args...).flags(len(writes))
}

// Prune removes expired registers from their index. The logs need no pruning, because writes trim them and idle ones expire.
func (o *ops) Prune(ctx context.Context) error {
	for {
		if r := o.write(ctx, pruneScript, o.keys); !r.flag() {
			return *r.err
		}
	}
}
