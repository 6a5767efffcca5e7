package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// FromShedLock runs work while it holds both the new lock, next, and a ShedLock row. Like ShedLock, it skips
// the run if either lock is held, and returns [recipes.ErrHeld].
func FromShedLock(ctx context.Context, old ShedLock, next recipes.Locker[*recipes.Hold], work Work) error {
	return recipes.TryDo(ctx, next, 0, func(ctx context.Context, hold *recipes.Hold) error {
		return old.Try(ctx, func(ctx context.Context) error { return work(ctx, hold.Token()) })
	})
}

// A ShedLock is a lock in ShedLock's PostgreSQL table. The table must store times in UTC, as it does with
// usingDbTime().
type ShedLock struct {
	DB   *sql.DB
	Name string // the name in @SchedulerLock

	AtMostFor, AtLeastFor time.Duration // lockAtMostFor and lockAtLeastFor in @SchedulerLock
}

const (
	acquireRow = `
		INSERT INTO shedlock AS present (name, locked_by, locked_at, lock_until)
		SELECT $1, $2, utc, utc + $3 * interval '1 millisecond' FROM timezone('UTC', now()) AS utc
		ON CONFLICT (name) DO UPDATE
		SET (locked_by, locked_at, lock_until) = (excluded.locked_by, excluded.locked_at, excluded.lock_until)
		WHERE present.lock_until <= excluded.locked_at`
	// Keep the row, because ShedLock caches which rows exist and would never insert it again.
	releaseRow = `
		UPDATE shedlock SET lock_until = greatest(timezone('UTC', now()), locked_at + $3 * interval '1 millisecond')
		WHERE name = $1 AND locked_by = $2`
)

// Try calls work if the lock is free. ShedLock rows are not renewed, so the context passed to work is
// canceled before AtMostFor elapses.
func (l ShedLock) Try(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, l.AtMostFor-l.AtMostFor/8)
	defer cancel()
	holder := rand.Text()
	result, err := l.DB.ExecContext(ctx, acquireRow, l.Name, holder, l.AtMostFor.Milliseconds())
	if err != nil {
		return err
	}
	if taken, err := result.RowsAffected(); taken == 0 {
		return fmt.Errorf("ShedLock row %q: %w", l.Name, cmp.Or(err, recipes.ErrHeld))
	}
	err = work(ctx)
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if _, err := l.DB.ExecContext(ctx, releaseRow, l.Name, holder, l.AtLeastFor.Milliseconds()); err != nil {
		slog.Warn("the ShedLock row stays locked until it expires", "name", l.Name, "error", err) // an error would repeat the work
	}
	return err
}
