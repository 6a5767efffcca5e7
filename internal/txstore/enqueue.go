package txstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// EnqueueOps are the operations of a backend that can add items in a transaction of the application.
type EnqueueOps interface {
	// Destination reports where the client's own connections find the tables.
	Destination(ctx context.Context) (Destination, error)

	// Stage implements [dispatch.Enqueuer], without checking MaxItems. It uses only tx, and takes no lock for which another
	// client could wait, unless the database has a single writer. Before it writes, it calls [Destination.Check].
	Stage(ctx context.Context, tx any, to Destination, request dispatch.Enqueue) error

	// PoolExhausted reports whether a request is known to have to wait for a connection that the application may be holding.
	PoolExhausted() bool
}

// A Destination identifies a backend's tables. It is zero if it is not known yet.
type Destination struct {
	Database string // may change with a restart or failover
	Table    string // the lock table, as any connection to Database can spell it
}

var errElsewhere = &recipes.InvalidError{Field: "tx", Problem: "must be on the same database as the queue's client"}

// Check returns an error if a transaction is on another database.
func (d Destination) Check(database string) error {
	if d.Database == "" || d.Database == database {
		return nil
	}
	return fmt.Errorf("%w: the transaction is on %s, and the client on %s", errElsewhere, database, d.Database)
}

const (
	// maxCountAge is how long Enqueue relies on a count of items.
	maxCountAge = time.Minute
	// maxCountedQueues bounds the memory of a client that generates the names of its queues.
	maxCountedQueues = 4096
	checkConcurrency = 4
)

// An enqueuer is the state that a Store keeps between calls of Enqueue.
type enqueuer struct {
	store       *Store
	ops         EnqueueOps
	destination lookup[Destination]

	mu         sync.Mutex
	counts     map[countKey]*lookup[*itemCount]
	publishing map[string]bool // the queues that keepPublishing polls; true if items were staged since it last checked
}

type countKey struct {
	queue string
	limit int
}

type itemCount struct {
	items int
	at    time.Time
	added atomic.Int64 // by this client since the count, including items that were rolled back
}

var _ dispatch.Enqueuer = (*Store)(nil)

// Enqueue implements dispatch.Enqueuer.
func (s *Store) Enqueue(ctx context.Context, tx any, request dispatch.Enqueue) error {
	e, n := s.enqueuer, 0
	if e == nil {
		return errors.ErrUnsupported
	}
	for _, batch := range request.Batches {
		n += len(batch)
	}
	if n == 0 {
		return nil
	}
	if err := e.reserve(ctx, countKey{request.Queue, request.MaxItems}, n); err != nil {
		return err
	}
	if err := e.checkIDs(ctx, request); err != nil {
		return err
	}
	if err := e.stage(ctx, tx, request); err != nil {
		return err
	}
	e.publishAfterCommit(request.Queue)
	s.pruneOccasionally(n)
	return nil
}

// checkIDs checks the items against the committed ones with the same IDs. Like reserve, it does not read in the transaction.
func (e *enqueuer) checkIDs(ctx context.Context, request dispatch.Enqueue) error {
	items := slices.DeleteFunc(slices.Concat(request.Batches...), func(item dispatch.NewItem) bool { return item.Check == nil })
	if len(items) == 0 || e.ops.PoolExhausted() {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	err := parallel.For(bounded, len(items), checkConcurrency, func(ctx context.Context, i int) error {
		row, err := e.store.ops.Get(ctx, items[i].Register)
		if err != nil || row.Value == nil {
			return err
		}
		return items[i].Check(row.Value)
	})
	if !errors.Is(err, recipes.ErrConflict) && bounded.Err() != nil { // the transaction may hold the last connection
		return ctx.Err()
	}
	return err
}

func (e *enqueuer) stage(ctx context.Context, tx any, request dispatch.Enqueue) error {
	if to := e.destination.last(); to != (Destination{}) {
		// The server may have been restarted or replaced since the lookup.
		if err := e.ops.Stage(ctx, tx, to, request); !errors.Is(err, errElsewhere) {
			return err
		}
	}
	to, fresh, err := e.destination.refresh(ctx, e, e.ops.Destination)
	switch {
	case err != nil:
		return err
	case !fresh && to != (Destination{}):
		return fmt.Errorf("the transaction is not on %s, and the client has no free connection to check for a failover: retry the transaction", to.Database)
	}
	return e.ops.Stage(ctx, tx, to, request)
}

// reserve returns recipes.ErrFull unless n items fit. It does not count in the transaction, whose snapshot may be old, and whose
// reads would conflict with every other producer at the SERIALIZABLE level.
func (e *enqueuer) reserve(ctx context.Context, key countKey, n int) (err error) {
	counter := e.counter(key)
	c := counter.last()
	usable := func() bool { return c != nil && time.Since(c.at) < maxCountAge }
	if usable() && int(c.added.Add(int64(n))) <= min(key.limit-c.items, max(64, key.limit/100)) {
		return nil
	}
	c, _, err = counter.refresh(ctx, e, func(ctx context.Context) (*itemCount, error) {
		items, err := e.store.ops.Count(ctx, driver.Scope{Space: driver.SpaceItem, Name: key.queue + driver.PartSeparator, Prefix: true}, key.limit)
		return &itemCount{items: items, at: time.Now()}, err
	})
	if err != nil {
		return err
	}
	if !usable() {
		c = &itemCount{}
	}
	if n > key.limit-c.items {
		return fmt.Errorf("%w: the queue would have %d items including dead letters, and the limit is %d; "+
			"retry when workers have caught up, remove dead letters, or raise the limit", recipes.ErrFull, c.items+n, key.limit)
	}
	c.added.Add(int64(n))
	return nil
}

func (e *enqueuer) counter(key countKey) *lookup[*itemCount] {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.counts == nil || len(e.counts) > maxCountedQueues {
		e.counts = map[countKey]*lookup[*itemCount]{}
	}
	if e.counts[key] == nil {
		e.counts[key] = &lookup[*itemCount]{}
	}
	return e.counts[key]
}
