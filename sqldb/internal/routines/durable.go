package routines

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A commit that stops waiting for a synchronous replica is visible on the primary, although a failover would undo it. The
// recipes resolve an unknown outcome by reading, or by repeating the request, and neither commits anything. After a write
// with an unknown outcome, such a result therefore counts only once a later commit on the same connection has succeeded.
// Replicas receive commits in order, so that covers everything that the result has shown.

// doubtPeriod is how long after its failure a write is expected to become visible, if it ever does.
const doubtPeriod = 15 * time.Second

// A doubt remembers the last write with an unknown outcome. The zero value has none.
type doubt struct{ since atomic.Pointer[time.Time] }

// observe records the error of a call that was sent.
func (d *doubt) observe(routine string, err error) {
	for _, rejected := range []error{driver.ErrDenied, driver.ErrRefused, recipes.ErrInvalid, sqldb.ErrReadOnly} {
		if errors.Is(err, rejected) {
			return
		}
	}
	if changesEntries(routine) {
		d.since.Store(new(time.Now()))
	}
}

func changesEntries(routine string) bool {
	switch routine {
	case "enter", "join", "update", "leave", "complete", "swap", "delete", "combine", "take", "ack", "put":
		return true
	}
	return false
}

// needsCommit reports whether a result could make its caller rely on a write that is not durable.
func (d *doubt) needsCommit(routine string, args []any, r result) bool {
	switch routine {
	case "swap":
		// A caller that creates a value with an ID takes a conflict for success, also after the attempt of another process.
		creates := args[2] == int64(0) && args[0] == driver.SpaceItem
		return r.find("written").tag == "" && (creates || d.since.Load() != nil)
	case "put":
		return r.find("written").tag == ""
	case "take":
		return r.find("claim").tag != "" && d.since.Load() != nil
	case "get", "read", "locate":
		return d.since.Load() != nil
	}
	return changesEntries(routine) && d.since.Load() != nil
}

// confirm commits a write that changes nothing.
func (o *Ops) confirm(ctx context.Context, conn *sql.Conn) error {
	since := o.doubt.since.Load()
	settled := since != nil && time.Since(*since) > doubtPeriod
	if _, err := conn.ExecContext(ctx, o.Commit); err != nil {
		const problem = "cannot confirm that an earlier write is durable; check the synchronous replicas"
		if ctx.Err() != nil {
			return fmt.Errorf("%s: %w", problem, ctx.Err())
		}
		_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // discards it, because its server may have been demoted
		// Wrapping err could suggest that the routine had no effect, and would make the Store call it again.
		return errors.New(problem + ": " + err.Error())
	}
	if err := o.Store.Verify(conn); err != nil {
		return err
	}
	if settled {
		o.doubt.since.CompareAndSwap(since, nil)
	}
	return nil
}
