package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// maxValueLen is the maximum size of a proclaimed value, in bytes.
const maxValueLen = 8 << 10

// ErrNoLeader is returned by [Election.Leader] when the election currently has no leader.
var ErrNoLeader = errors.New("no leader")

// ErrResigned is the cause with which the context of a [Lead] is canceled when the leader resigns. It also
// matches [context.Canceled].
var ErrResigned = fmt.Errorf("resigned: %w", context.Canceled)

// Options configure a candidate. A nil *Options selects all defaults.
type Options struct {
	// Label is free-form text that is displayed next to the owner; see [recipes.Owner]. Defaults to the
	// label of the client's owner.
	Label string
	// Priority determines which candidate is elected next: higher values go first. It never preempts the
	// current leader. A candidate that reaches the front of the wait queue while one with a higher priority
	// is waiting moves to the back, which can reorder candidates of equal priority. Defaults to 0.
	Priority int
}

// An Election is a handle through which a process campaigns in or observes an election. Create one with
// [New]. It sends no requests until it is used, does not need to be closed, and is safe for concurrent use.
// Most callers need only [Run] and [Election.Observe].
type Election struct {
	client   client
	name     string
	priority int
	mutex    mutex
}

// mutex is the lock that the leader holds.
type mutex interface {
	LockBy(ctx context.Context, acquire func(lock lockFunc) (*recipes.Hold, error)) (*recipes.Hold, error)
}

type lockFunc = func(ctx context.Context) (*recipes.Hold, error)

// client is the subset of recipes.Client and recipes.LeaseClient that an election uses.
type client interface {
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
	Warn(ctx context.Context, err error)
}

// New returns the election with the given name, which follows the rules of [recipes.Client.Mutex]. A nil
// opts selects all defaults. New returns [recipes.ErrInvalid] if the name or an option is invalid.
func New(c *recipes.Client, name string, opts *Options) (*Election, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	mutex, err := c.Mutex(name, &recipes.MutexOptions{
		Label: o.Label, Kind: recipes.KindElection, Publish: candidacy{Priority: o.Priority},
	})
	if err != nil {
		return nil, fmt.Errorf("election: %w", err)
	}
	return &Election{client: c, name: name, priority: o.Priority, mutex: mutex}, nil
}

// NewOnLeases is like [New] for a lease client, such as one for Kubernetes. The election differs as follows:
//
//   - Candidates are elected in no particular order, and are not visible until they are elected.
//   - Observers poll the backend, so they may miss a short-lived leader.
//   - Priorities are not supported. A nonzero Priority results in [recipes.ErrInvalid].
func NewOnLeases(c *recipes.LeaseClient, name string, opts *Options) (*Election, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Priority != 0 {
		return nil, fmt.Errorf("election: %w", &recipes.InvalidError{Field: "Options.Priority", Problem: "is not supported on lease stores; use etcd, ZooKeeper or a client from Dial"})
	}
	mutex, err := c.Mutex(name, &recipes.LeaseMutexOptions{Label: o.Label, Kind: recipes.KindElection, Publish: candidacy{}})
	if err != nil {
		return nil, fmt.Errorf("election: %w", err)
	}
	return &Election{client: c, name: name, mutex: mutex}, nil
}

// Name returns the name of the election.
func (e *Election) Name() string { return e.name }

// A Leader describes the leader of an election.
type Leader struct {
	Term  uint64        // the fencing token, higher than all earlier terms; 0 for a leader elected by client-go
	Value string        // the value that the leader last proclaimed
	Owner recipes.Owner // the leader's self-reported identity
	// Session is the ID of the leader's session, as the store's own tools display it.
	Session string
	// Since is the time of the election, according to the leader's clock.
	Since time.Time
}

// A candidacy is the data that a candidate publishes in its queue entry.
type candidacy struct {
	Priority int         `json:"priority,omitempty"`
	Lead     *leadership `json:"lead,omitempty"` // nil until the candidate is elected
}

// leadership is the part of a candidacy that marks the leader. It includes the term, because the fencing token that
// other processes derive from an entry can be smaller than the one that its holder has.
type leadership struct {
	Term  uint64    `json:"term,string"`
	Value string    `json:"value"`
	Since time.Time `json:"since"`
}

// Leader returns the current leader, or [ErrNoLeader] if there is none. The result reflects every
// election that completed before the call, except for a brief lag on ZooKeeper (see package zk). Leader does not need
// a session.
//
// Leader can also return [recipes.ErrUnavailable], [recipes.ErrDenied], [recipes.ErrClosed] or the
// context's error.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	lock, err := e.client.Inspect(ctx, e.name)
	if err != nil {
		return Leader{}, fmt.Errorf("election %q: %w", e.name, err)
	}
	leader, ok := LeaderOf(lock)
	if !ok {
		return Leader{}, fmt.Errorf("election %q: %w", e.name, ErrNoLeader)
	}
	return leader, nil
}

// Campaign joins the wait queue and blocks until this candidate is elected. It then publishes value to
// observers, as [Lead.Proclaim] does. The value must be at most 8 KiB of UTF-8. The context limits only the
// wait, not the leadership.
//
// In addition to the errors of [recipes.Mutex.Lock], Campaign returns:
//
//   - an error that matches the context's error if ctx is done, in which case it leaves the wait queue
//   - [recipes.ErrLost] if the session ends or another process removes the queue entry
//   - [recipes.ErrInvalid] if value is invalid
//   - [recipes.ErrDeadlock] if ctx derives from the context of a [Lead] in the same election
//
// A campaign costs the same as acquiring a lock, plus one read of the waiters and one write.
func (e *Election) Campaign(ctx context.Context, value string) (*Lead, error) {
	if err := checkValue(value); err != nil {
		return nil, err
	}
	var lead *Lead
	_, err := e.mutex.LockBy(ctx, func(lock lockFunc) (*recipes.Hold, error) {
		var err error
		if lead, err = e.campaign(ctx, value, lock); err != nil {
			return nil, err
		}
		return lead.hold, nil
	})
	return lead, err
}

// campaign acquires the lock, yielding to waiters with a higher priority, and then publishes the election.
func (e *Election) campaign(ctx context.Context, value string, lock lockFunc) (*Lead, error) {
	for {
		hold, err := lock(ctx)
		if err != nil {
			return nil, fmt.Errorf("election %q: %w", e.name, err)
		}
		outranked, err := e.outranked(ctx, hold)
		switch {
		case err != nil:
		case outranked: // move to the back of the wait queue
			if err := hold.Unlock(ctx); err != nil {
				return nil, fmt.Errorf("election %q: yield to a higher-priority candidate: %w", e.name, err)
			}
			continue
		default:
			lead := newLead(e, hold)
			if err = lead.publish(ctx, value); err == nil {
				return lead, nil
			}
		}
		_ = hold.Unlock(canceledContext()) // release in the background
		return nil, fmt.Errorf("election %q: not elected: %w", e.name, err)
	}
}

// outranked reports whether a candidate with a higher priority is in the wait queue. It waits for one that is returning to the queue
// after a freeze, and retries temporary errors, until the hold ends or ctx is done.
func (e *Election) outranked(ctx context.Context, hold *recipes.Hold) (bool, error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		waiters, err := hold.Waiters(ctx)
		first := slices.IndexFunc(waiters, func(waiter recipes.Entry) bool { return readCandidacy(waiter).Priority > e.priority })
		switch {
		case err == nil && (first < 0 || waiters[first].Frozen() == nil):
			return first >= 0, nil
		case hold.Context().Err() != nil:
			return false, context.Cause(hold.Context())
		case ctx.Err() != nil || err != nil && !recipes.Retryable(err):
			return false, cmp.Or(err, ctx.Err())
		}
	}
}

func checkValue(value string) error {
	switch {
	case len(value) > maxValueLen:
		return &recipes.InvalidError{Field: "value", Problem: fmt.Sprintf("is %d bytes long; the maximum is %d", len(value), maxValueLen)}
	case !utf8.ValidString(value):
		return &recipes.InvalidError{Field: "value", Problem: "is not valid UTF-8"}
	}
	return nil
}

// canceledContext returns a context that is already canceled. With it, Unlock returns immediately and releases the lock
// in the background.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
