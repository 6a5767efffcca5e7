// Command postgres writes a PostgreSQL row while it holds a lock. The row stores the fencing
// token, so a write from a former holder is rejected.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/examples/fencing/internal/demo"
	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/recipes"
)

func main() { demo.Main("postgres", run) }

func run(ctx context.Context, p *demo.Program) error {
	backend := p.String("backend", demo.Env("LOCKCTL_BACKEND", "etcd://127.0.0.1:23790"), "`URL` of the backend that stores the lock")
	database := p.String("database", os.Getenv("DATABASE_URL"), "database `URL`, such as postgres://user@host/name")
	p.Parse()
	if *database == "" {
		p.UsageError("no database URL: set -database or DATABASE_URL")
	}
	db, err := sql.Open("pgx", *database)
	if err != nil {
		return err
	}
	defer db.Close()
	client, err := lockctl.Dial(ctx, *backend, nil)
	if err != nil {
		return err
	}
	defer client.Close()
	mutex, err := client.Mutex(p.Lock, nil)
	if err != nil {
		return err
	}
	return mutex.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
		if _, err := db.ExecContext(ctx, row.Schema); err != nil {
			return fmt.Errorf("create tables: %w", err)
		}
		writeCtx, err := p.Pause(hold)
		if err != nil {
			return err
		}
		if err := row.Write(writeCtx, db, "daily", p.Value, hold.Token()); err != nil {
			return err
		}
		fmt.Printf("row \"daily\" is now %q\n", p.Value)
		return nil
	})
}
