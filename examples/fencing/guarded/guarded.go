// Package guarded writes to the database that stores the lock, using a guarded transaction that
// fails for a former holder.
package guarded

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// WriteHeld updates a row in the report table, which package row defines. It returns
// [recipes.ErrLost] if the lock was lost or released.
func WriteHeld(ctx context.Context, pool *pgxpool.Pool, hold *recipes.Hold, name, value string) error {
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if err := postgres.GuardPgx(ctx, tx, hold, nil); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "UPDATE report SET value = $2 WHERE name = $1", name, value)
		return err
	})
	if err != nil {
		return fmt.Errorf("write row %q: %w", name, err)
	}
	return nil
}
