package txmem

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

func (db *DB) matches(w txstore.Write) bool { return db.registers[w.Register].Version == w.Old }

// store applies a write that matches its register, and returns the new row.
func (db *DB) store(w txstore.Write, version uint64) txstore.Row {
	row := txstore.Row{Key: txstore.Key{Queue: w.Register}, Version: version, Value: slices.Clone(w.Value), Created: db.now()}
	change, hint := txstore.Change{Kind: txstore.Put, Row: row, Replaces: w.Old}, txstore.Added
	if w.Old != 0 {
		hint = txstore.Removed + txstore.Hint(strconv.FormatUint(w.Old, 10))
	}
	switch {
	case w.Value != nil:
		db.registers[w.Register] = row
	case w.Old == 0:
		return row
	default:
		change.Kind = txstore.Delete
		delete(db.registers, w.Register)
	}
	if len(w.Value) > txstore.MaxLoggedValue {
		change.Value = nil
	}
	db.record(change, hint, w.Quiet)
	return row
}

func (db *DB) deleteIfMatches(w txstore.Write) bool {
	matches := db.matches(w)
	w.Value = nil
	if matches {
		db.store(w, db.nextRevision())
	}
	return matches
}

// Swap implements txstore.Ops.
func (db *DB) Swap(ctx context.Context, w txstore.Write) (txstore.Row, error) {
	return query(ctx, db, func() (txstore.Row, error) {
		if db.expired(w.Until) {
			return txstore.Row{}, txstore.ErrExpired
		}
		if !db.matches(w) {
			return db.registers[w.Register], driver.ErrConflict
		}
		w.Quiet = w.Quiet && !db.isAwaited(w)
		return db.store(w, db.nextRevision()), nil
	})
}

// Delete implements txstore.Ops.
func (db *DB) Delete(ctx context.Context, writes []txstore.Write) ([]bool, error) {
	return query(ctx, db, func() (deleted []bool, _ error) {
		for _, w := range writes {
			deleted = append(deleted, db.deleteIfMatches(w))
		}
		return deleted, nil
	})
}

// Complete implements txstore.Ops.
func (db *DB) Complete(ctx context.Context, key txstore.Key, register txstore.Write) error {
	return db.exec(ctx, func() error {
		if !db.deleteIfMatches(register) {
			return driver.ErrConflict
		}
		if e, _ := db.find(key); e != nil {
			db.remove(e, txstore.Delete, false)
		}
		return nil
	})
}
