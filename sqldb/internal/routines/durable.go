package routines

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A commit that stops waiting for a synchronous replica is visible on the primary, although a failover would undo it. The
// recipes resolve an unknown outcome by reading, or by repeating the request, and neither commits anything. After a write
// with an unknown outcome, such a result therefore counts only once a later commit on the same connection has succeeded.
// Replicas receive commits in order, so that covers everything that the result has shown.
//
// That commit delays the caller enough to lose every race for a busy register, so it follows only the results that could
// show such a write.

// doubtPeriod is how long after its failure a write is expected to become visible, if it ever does.
const doubtPeriod = 15 * time.Second

// maxDoubts is the number of targets beyond which everything is in doubt.
const maxDoubts = 1024

// A doubt remembers the writes with unknown outcomes. The zero value has none.
type doubt struct {
	mu     sync.Mutex
	failed map[target]time.Time // when the last write to each target failed
}

// observe records the error of a call that was sent.
func (d *doubt) observe(routine string, args []any, err error) {
	for _, rejected := range []error{driver.ErrDenied, driver.ErrRefused, recipes.ErrInvalid, sqldb.ErrReadOnly} {
		if errors.Is(err, rejected) {
			return
		}
	}
	targets, writes := footprint(routine, args)
	if !writes {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failed) >= maxDoubts {
		d.failed, targets = nil, []target{everything}
	}
	if d.failed == nil {
		d.failed = map[target]time.Time{}
	}
	for _, t := range targets {
		d.failed[t] = time.Now()
	}
}

// resolve calls commit if a result could make its caller rely on a write that is not durable. It then forgets the writes
// that can no longer take effect.
func (d *doubt) resolve(routine string, args []any, r result, commit func() error) error {
	if r.find("written").tag != "" {
		return nil // the call has its own commit, which settles nothing because the Store has yet to verify it
	}
	needed, settled := d.review(routine, args, r)
	// A caller that creates a value with an ID takes a conflict for success, also after the attempt of another process.
	creates := routine == "put" || routine == "swap" && args[2] == int64(0) && args[0] == driver.SpaceItem
	if needed || creates {
		if err := commit(); err != nil {
			return err
		}
	}
	if len(settled) > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		maps.DeleteFunc(d.failed, func(t target, at time.Time) bool { return settled[t].Equal(at) })
	}
	return nil
}

// review reports whether a result needs a commit, and returns the writes that the commit settles.
func (d *doubt) review(routine string, args []any, r result) (needed bool, settled map[target]time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failed) == 0 {
		return false, nil
	}
	targets, _ := footprint(routine, args)
	if len(targets) == 0 || routine == "take" && r.find("claim").tag == "" {
		return false, nil
	}
	var version uint64 // of the register, after get or swap; 0 if it is missing
	if len(r) > 0 {
		version = r[0].Version
	}
	settled = map[target]time.Time{}
	for t, at := range d.failed {
		switch {
		case time.Since(at) > doubtPeriod:
			needed, settled[t] = true, at
		case !slices.ContainsFunc(targets, t.overlaps):
		case t.expected == 0 || routine != "get" && routine != "swap":
			needed = true
		case version != t.expected: // otherwise, the write has not taken effect, but still may
			needed = true
			if version == 0 || version > t.expected { // versions never recur
				settled[t] = at
			}
		}
	}
	return needed, settled
}

// confirm commits a write that changes nothing.
func (o *Ops) confirm(ctx context.Context, conn *sql.Conn) error {
	if _, err := conn.ExecContext(ctx, o.Commit); err != nil {
		const problem = "cannot confirm that an earlier write is durable; check the synchronous replicas"
		if ctx.Err() != nil {
			return fmt.Errorf("%s: %w", problem, ctx.Err())
		}
		_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // discards it, because its server may have been demoted
		// Wrapping err could suggest that the routine had no effect, and would make the Store call it again.
		return errors.New(problem + ": " + err.Error())
	}
	return o.Store.Verify(conn)
}
