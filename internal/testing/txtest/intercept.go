package txtest

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An Interceptor runs around each operation. It may call send any number of times, even after it has returned. Its
// result is that of the send whose reply the client receives, or an error.
type Interceptor func(ctx context.Context, op string, write bool, send func(context.Context) (any, error)) (any, error)

// Intercept returns ops with an interceptor.
func Intercept(ops txstore.Ops, around Interceptor) txstore.Ops { return intercepted{ops, around} }

type intercepted struct {
	ops    txstore.Ops
	around Interceptor
}

func through[T any](ctx context.Context, around Interceptor, op string, write bool, send func(context.Context) (T, error)) (T, error) {
	reply, err := around(ctx, op, write, func(ctx context.Context) (any, error) { return send(ctx) })
	result, _ := reply.(T)
	return result, err
}

func (around Interceptor) write(ctx context.Context, op string, send func(context.Context) error) error {
	_, err := around(ctx, op, true, func(ctx context.Context) (any, error) { return nil, send(ctx) })
	return err
}

type pair[A, B any] struct {
	a A
	b B
}

func pairOf[A, B any](a A, b B, err error) (pair[A, B], error) { return pair[A, B]{a, b}, err }

func (i intercepted) OpenSession(ctx context.Context, session string, ttl time.Duration) error {
	return i.around.write(ctx, "OpenSession", func(ctx context.Context) error { return i.ops.OpenSession(ctx, session, ttl) })
}

func (i intercepted) Renew(ctx context.Context, session string, ttl time.Duration) (txstore.Renewal, error) {
	return through(ctx, i.around, "Renew", true, func(ctx context.Context) (txstore.Renewal, error) { return i.ops.Renew(ctx, session, ttl) })
}

func (i intercepted) EndSession(ctx context.Context, session string, ifExpired bool) (int, bool, error) {
	p, err := through(ctx, i.around, "EndSession", true, func(ctx context.Context) (pair[int, bool], error) {
		return pairOf(i.ops.EndSession(ctx, session, ifExpired))
	})
	return p.a, p.b, err
}

func (i intercepted) Enter(ctx context.Context, request txstore.Enter) (txstore.Position, error) {
	return through(ctx, i.around, "Enter", true, func(ctx context.Context) (txstore.Position, error) { return i.ops.Enter(ctx, request) })
}

func (i intercepted) Locate(ctx context.Context, session string, key txstore.Key) (txstore.Position, error) {
	return through(ctx, i.around, "Locate", false, func(ctx context.Context) (txstore.Position, error) { return i.ops.Locate(ctx, session, key) })
}

func (i intercepted) Join(ctx context.Context, session string, key txstore.Key) (txstore.Row, error) {
	return through(ctx, i.around, "Join", true, func(ctx context.Context) (txstore.Row, error) { return i.ops.Join(ctx, session, key) })
}

func (i intercepted) Update(ctx context.Context, session string, key txstore.Key, sequence uint64, value []byte) (txstore.Row, error) {
	return through(ctx, i.around, "Update", true, func(ctx context.Context) (txstore.Row, error) {
		return i.ops.Update(ctx, session, key, sequence, value)
	})
}

func (i intercepted) Leave(ctx context.Context, session string, key txstore.Key) error {
	return i.around.write(ctx, "Leave", func(ctx context.Context) error { return i.ops.Leave(ctx, session, key) })
}

func (i intercepted) Complete(ctx context.Context, key txstore.Key, register txstore.Write) error {
	return i.around.write(ctx, "Complete", func(ctx context.Context) error { return i.ops.Complete(ctx, key, register) })
}

func (i intercepted) Swap(ctx context.Context, write txstore.Write) (txstore.Row, error) {
	return through(ctx, i.around, "Swap", true, func(ctx context.Context) (txstore.Row, error) { return i.ops.Swap(ctx, write) })
}

func (i intercepted) Delete(ctx context.Context, writes []txstore.Write) ([]bool, error) {
	return through(ctx, i.around, "Delete", true, func(ctx context.Context) ([]bool, error) { return i.ops.Delete(ctx, writes) })
}

func (i intercepted) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	return through(ctx, i.around, "Get", false, func(ctx context.Context) (txstore.Row, error) { return i.ops.Get(ctx, register) })
}

func (i intercepted) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	op := "Read"
	if scope.Lazy {
		op = "ReadInbox"
	}
	return through(ctx, i.around, op, false, func(ctx context.Context) (txstore.Snapshot, error) { return i.ops.Read(ctx, scope) })
}

func (i intercepted) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	return through(ctx, i.around, "Count", false, func(ctx context.Context) (int, error) { return i.ops.Count(ctx, scope, limit) })
}

func (i intercepted) Probe(ctx context.Context, keys []txstore.Key) ([]txstore.State, txstore.Expiries, error) {
	p, err := through(ctx, i.around, "Probe", false, func(ctx context.Context) (pair[[]txstore.State, txstore.Expiries], error) {
		return pairOf(i.ops.Probe(ctx, keys))
	})
	return p.a, p.b, err
}

func (i intercepted) Changes(ctx context.Context, scope driver.Scope, cursor string) (txstore.Batch, error) {
	return through(ctx, i.around, "Changes", false, func(ctx context.Context) (txstore.Batch, error) { return i.ops.Changes(ctx, scope, cursor) })
}

func (i intercepted) Combines(c txstore.Call) bool {
	combiner, ok := i.ops.(txstore.Combiner)
	return ok && combiner.Combines(c)
}

func (i intercepted) Combine(ctx context.Context, calls []txstore.Call) ([]txstore.Result, error) {
	write := slices.ContainsFunc(calls, func(c txstore.Call) bool { return c.Op != txstore.OpGet })
	return through(ctx, i.around, "Combine", write, func(ctx context.Context) ([]txstore.Result, error) {
		return i.ops.(txstore.Combiner).Combine(ctx, calls)
	})
}

func (i intercepted) Evicted(ctx context.Context) ([]txstore.Key, error) {
	return through(ctx, i.around, "Evicted", false, i.ops.Evicted)
}

func (i intercepted) Prune(ctx context.Context) error {
	return i.around.write(ctx, "Prune", i.ops.Prune)
}

// A takeReply has the claims and the outcomes of the completions.
type takeReply = pair[[]txstore.TakenRows, []bool]

func (i intercepted) TakeItems(ctx context.Context, request txstore.Take) ([]txstore.TakenRows, []bool, error) {
	p, err := through(ctx, i.around, "TakeItems", true, func(ctx context.Context) (takeReply, error) {
		return pairOf(i.ops.TakeItems(ctx, request))
	})
	return p.a, p.b, err
}

func (i intercepted) PeekItems(ctx context.Context, queue string, now time.Time) (txstore.Peeked, error) {
	return through(ctx, i.around, "PeekItems", false, func(ctx context.Context) (txstore.Peeked, error) {
		return i.ops.PeekItems(ctx, queue, now)
	})
}

func (i intercepted) CompleteItems(ctx context.Context, items []txstore.Completion, quiet bool) ([]bool, error) {
	return through(ctx, i.around, "CompleteItems", true, func(ctx context.Context) ([]bool, error) {
		return i.ops.CompleteItems(ctx, items, quiet)
	})
}

func (i intercepted) CreateItems(ctx context.Context, items []txstore.Write) ([]bool, error) {
	return through(ctx, i.around, "CreateItems", true, func(ctx context.Context) ([]bool, error) { return i.ops.CreateItems(ctx, items) })
}

func (i intercepted) SwapItems(ctx context.Context, swaps []batch.Swap, quiet bool) ([]bool, error) {
	return through(ctx, i.around, "SwapItems", true, func(ctx context.Context) ([]bool, error) { return i.ops.SwapItems(ctx, swaps, quiet) })
}

func (i intercepted) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) ([]dispatch.Tally, error) {
	return through(ctx, i.around, "TallyItems", false, func(ctx context.Context) ([]dispatch.Tally, error) {
		return i.ops.TallyItems(ctx, name, prefix, now)
	})
}

func (i intercepted) PageItems(ctx context.Context, request txstore.Page) ([]txstore.Row, string, error) {
	p, err := through(ctx, i.around, "PageItems", false, func(ctx context.Context) (pair[[]txstore.Row, string], error) {
		return pairOf(i.ops.PageItems(ctx, request))
	})
	return p.a, p.b, err
}

func (i intercepted) ReadExcept(ctx context.Context, scope driver.Scope, queues []string) (txstore.Snapshot, error) {
	return through(ctx, i.around, "Read", false, func(ctx context.Context) (txstore.Snapshot, error) {
		return i.ops.ReadExcept(ctx, scope, queues)
	})
}

// InterceptLeases is like Intercept, for a database's Leaser. The result has no notifications.
func InterceptLeases(leaser driver.Leaser, around Interceptor) driver.Leaser {
	return interceptedLeaser{leaser.(databaseLeaser), around}
}

type databaseLeaser interface {
	driver.Leaser
	driver.Pooled
	driver.VariableTTL
	driver.LeaseDetacher
}

type interceptedLeaser struct {
	databaseLeaser
	around Interceptor
}

func (i interceptedLeaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return through(ctx, i.around, "Acquire", true, func(ctx context.Context) (driver.Lease, error) { return i.databaseLeaser.Acquire(ctx, want, ttl) })
}

func (i interceptedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return i.around.write(ctx, "Renew", func(ctx context.Context) error { return i.databaseLeaser.Renew(ctx, lease, ttl) })
}

func (i interceptedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	return i.around.write(ctx, "Release", func(ctx context.Context) error { return i.databaseLeaser.Release(ctx, lease) })
}

func (i interceptedLeaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return i.around.write(ctx, "Reassign", func(ctx context.Context) error { return i.databaseLeaser.Reassign(ctx, lease, id) })
}

func (i interceptedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return through(ctx, i.around, "List", false, func(ctx context.Context) ([]driver.Lease, error) { return i.databaseLeaser.List(ctx, scope) })
}
