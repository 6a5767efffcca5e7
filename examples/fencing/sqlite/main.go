// Command sqlite appends a line to a journal while it holds a lock. The journal is in a SQLite
// file that several local processes share, and a fenced transaction rejects former holders.
package main

import (
	"context"
	"database/sql"
	"fmt"

	_ "modernc.org/sqlite" // registers the "sqlite" driver

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/examples/fencing/internal/demo"
	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/recipes"
)

func main() { demo.Main("sqlite", run) }

func run(ctx context.Context, p *demo.Program) error {
	backend := p.String("backend", demo.Env("LOCKCTL_BACKEND", "etcd://127.0.0.1:23790"), "`URL` of the backend that stores the lock")
	file := p.String("file", "fencing.db", "SQLite database `file`")
	p.Parse()
	db, err := open(*file)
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
		number, err := appendLine(writeCtx, db, p.Lock, hold.Token(), p.Value)
		if err != nil {
			return err
		}
		fmt.Printf("line %d of the journal is %q\n", number, p.Value)
		return nil
	})
}

// open opens the database with a busy timeout, so that it waits for writes by other processes.
func open(file string) (*sql.DB, error) {
	return sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)")
}

// appendLine appends a line to the journal in a read-modify-write transaction.
func appendLine(ctx context.Context, db *sql.DB, lock string, token uint64, line string) (number int, err error) {
	err = row.Do(ctx, db, lock, token, func(tx *sql.Tx) error {
		if err := tx.QueryRowContext(ctx, `SELECT count(*) + 1 FROM journal`).Scan(&number); err != nil {
			return fmt.Errorf("count lines: %w", err)
		}
		if _, err := tx.ExecContext(ctx, `INSERT INTO journal (number, line) VALUES ($1, $2)`, number, line); err != nil {
			return fmt.Errorf("add line %d: %w", number, err)
		}
		return nil
	})
	return number, err
}
