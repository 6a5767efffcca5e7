package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// FromShedLock works under the next lock and a row of ShedLock. As there, a run that finds either held
// is skipped, with recipes.ErrHeld.
func FromShedLock(ctx context.Context, old ShedLock, next recipes.Locker[*recipes.Hold], work Work) error {
	hold, err := next.TryLock(ctx)
	if err != nil {
		return err
	}
	err = old.Try(hold.Context(), func(ctx context.Context) error { return work(ctx, hold.Token()) })
	return errors.Join(err, hold.Unlock(ctx))
}

// A ShedLock is a lock in that library's table in PostgreSQL, whose times are in UTC, as with usingDbTime().
type ShedLock struct {
	DB   *sql.DB
	Name string // as in @SchedulerLock, and so are the times

	AtMostFor, AtLeastFor time.Duration
}

const (
	takeRow = `
		INSERT INTO shedlock AS present (name, locked_by, locked_at, lock_until)
		SELECT $1, $2, utc, utc + $3 * interval '1 millisecond' FROM timezone('UTC', now()) AS utc
		ON CONFLICT (name) DO UPDATE
		SET (locked_by, locked_at, lock_until) = (excluded.locked_by, excluded.locked_at, excluded.lock_until)
		WHERE present.lock_until <= excluded.locked_at`
	// The row stays: ShedLock remembers which rows exist, and would never insert it again.
	releaseRow = `
		UPDATE shedlock SET lock_until = greatest(timezone('UTC', now()), locked_at + $3 * interval '1 millisecond')
		WHERE name = $1 AND locked_by = $2`
)

// Try calls work if the row is free. Nothing renews it, so the context ends before AtMostFor has passed.
func (l ShedLock) Try(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, l.AtMostFor-l.AtMostFor/8)
	defer cancel()
	holder := rand.Text()
	result, err := l.DB.ExecContext(ctx, takeRow, l.Name, holder, l.AtMostFor.Milliseconds())
	if err != nil {
		return err
	}
	if taken, err := result.RowsAffected(); taken == 0 {
		return fmt.Errorf("row %q of ShedLock: %w", l.Name, cmp.Or(err, recipes.ErrHeld))
	}
	err = work(ctx)
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_, unreleased := l.DB.ExecContext(ctx, releaseRow, l.Name, holder, l.AtLeastFor.Milliseconds())
	return errors.Join(err, unreleased)
}
