package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A database is the backend that stands for the SQL databases and Redis.
type database struct {
	txstore.Backend
	db      *txmem.DB
	batches bool
}

func newDatabase(s Scenario) *database {
	db := txmem.New()
	d := &database{db.Backend(), db, s.batches}
	d.WatchInbox = s.watchInbox
	if !s.hints {
		d.Notifier = nil
	}
	if s.mutate != nil {
		s.mutate(d)
	}
	return d
}

func (d *database) open(l *link, o recipes.LeaseOptions) (*recipes.Client, error) {
	b := d.Backend
	b.Ops, b.Leaser = txtest.Intercept(b.Ops, l.send), txtest.InterceptLeases(b.Leaser, l.send)
	if l.oldSchema {
		b.Ops = txtest.Intercept(b.Ops, txtest.OldSchema)
	}
	if d.batches {
		b.Ops = linkedCombiner{b.Ops, d.Ops, l}
	}
	if b.Notifier != nil {
		b.Notifier = linkedNotifier{b.Notifier, l}
	}
	return txstore.NewClient(b, &o)
}

func (d *database) openLeases(l *link, o recipes.LeaseOptions) (*recipes.LeaseClient, error) {
	return recipes.NewLeaseClient(txtest.InterceptLeases(d.Leaser, l.send), &o)
}

func (d *database) expire(session string) error {
	_, _, err := d.Ops.EndSession(context.Background(), session, false)
	return err
}

func (d *database) stepClock(step time.Duration) { d.db.StepClock(step) }

func (*database) close() {}

func (d *database) locks() (entries []driver.Entry) {
	scope := driver.Scope{Space: driver.SpaceLock, Prefix: true}
	for _, row := range must(d.Ops.Read(context.Background(), scope)).Rows {
		entries = append(entries, driver.Entry{Queue: row.Queue, ID: row.ID, Value: row.Value})
	}
	for _, lease := range must(d.Leaser.List(context.Background(), scope)) {
		if !strings.HasPrefix(lease.ID, driver.JointLeasePrefix) {
			entries = append(entries, driver.Entry{Queue: driver.Queue{Space: driver.SpaceLock, Name: lease.Name}, ID: lease.ID, Value: lease.Value})
		}
	}
	return entries
}

func (d *database) waiters() (entries []driver.Entry) {
	for _, space := range []string{driver.SpaceLock, driver.SpaceWait} {
		snapshot := must(d.Ops.Read(context.Background(), driver.Scope{Space: space, Prefix: true}))
		for _, row := range snapshot.Rows {
			if !slices.Contains(snapshot.Expired, row.Session) {
				entries = append(entries, driver.Entry{Queue: row.Queue, ID: row.ID, Value: row.Value})
			}
		}
	}
	return entries
}

func (d *database) leftovers(sessions bool) (left []string, err error) {
	all := driver.Scope{Prefix: true}
	snapshot, readErr := d.Ops.Read(context.Background(), all)
	leases, listErr := d.Leaser.List(context.Background(), all)
	for _, row := range snapshot.Rows {
		left = appendLeftover(left, row.Queue, row.Value)
	}
	for _, lease := range leases {
		left = append(left, fmt.Sprintf("lease %q %s", lease.Name, lease.Value))
	}
	if sessions && snapshot.Next > 0 { // only a later client can remove expired sessions
		left = append(left, "a session")
	}
	return left, errors.Join(readErr, listErr)
}

// A linkedCombiner sends the calls that Redis combines in one request. Like PostgreSQL, it reorders them and declines some.
type linkedCombiner struct {
	txstore.Ops
	server txstore.Ops
	link   *link
}

func (linkedCombiner) Combines(c txstore.Call) bool {
	switch c.Op {
	case txstore.OpEnter:
		return c.Enter.Queue.Space == driver.SpaceLock
	case txstore.OpLeave:
		return c.Key.Queue.Space == driver.SpaceLock
	case txstore.OpSwap:
		return c.Write.Register.Space == driver.SpaceRate
	default:
		return c.Key.Queue.Space == driver.SpaceRate
	}
}

func (c linkedCombiner) Combine(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	op := "Combine"
	if slices.ContainsFunc(calls, func(c txstore.Call) bool { return c.Op == txstore.OpSwap }) {
		op = "Swap" // never resent
	}
	c.link.ran("Combine")
	declined := make([]bool, len(calls)) // a duplicate must not overtake a call that the client sends again alone
	for i := range declined {
		declined[i] = c.link.declines()
	}
	return write(ctx, c.link, op, func(ctx context.Context) ([]txstore.Result, error) {
		results := make([]txstore.Result, len(calls))
		for i, call := range slices.Backward(calls) {
			results[i].Err = txstore.ErrDeclined
			if !declined[i] {
				results[i] = call.Run(ctx, c.server)
			}
		}
		return results, nil
	})
}

// A linkedNotifier delivers hints over a link.
type linkedNotifier struct {
	txstore.Notifier
	link *link
}

// maxPendingHints is the number of undelivered hints at which the server drops a subscriber.
const maxPendingHints = 256

func (n linkedNotifier) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	return n.link.stream(ctx, func(ctx context.Context, receive func() bool) error {
		ctx, drop := context.WithCancel(ctx)
		defer drop()
		pending := make(chan func(), maxPendingHints)
		enqueue := func(notify func()) {
			select {
			case pending <- notify:
			default:
				drop()
			}
		}
		go func() { // the loop below waits for it
			defer close(pending)
			_ = n.Notifier.Listen(ctx, topic, func() { enqueue(ready) }, func(h txstore.Hint) { enqueue(func() { deliver(h) }) }) // returns ctx's error
		}()
		for notify := range pending {
			if receive() {
				notify()
			}
		}
		return errReset
	})
}
