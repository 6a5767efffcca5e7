package sqlite

import (
	"context"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// version returns a register's version, or 0 if it is empty.
func (op *operation) version(register driver.Queue) (version uint64) {
	op.get("SELECT version FROM {table}_entries WHERE "+inQueue+" AND revision = 0", queueArgs(register), &version)
	return version
}

// store applies a write that matches its register, and returns the new row without its value.
func (op *operation) store(w txstore.Write, version uint64) txstore.Row {
	row := txstore.Row{Key: txstore.Key{Queue: w.Register}, Version: version, Value: w.Value, Created: op.now}
	kind := txstore.Put
	switch {
	case w.Value == nil && w.Old == 0:
		kind = noChange
	case w.Value == nil:
		kind = txstore.Delete
		op.exec("DELETE FROM {table}_entries WHERE "+hasKey, keyArgs(row.Key)...)
	case w.Old == 0:
		op.insert(row)
	default:
		op.exec("UPDATE {table}_entries SET version = ?, created_at = ?, value = ? WHERE "+hasKey,
			append([]any{int64(version), op.now.UnixMicro(), w.Value}, keyArgs(row.Key)...)...)
	}
	logged := row
	logged.Revision = w.Old
	if len(w.Value) > txstore.MaxLoggedValue {
		logged.Value = nil
	}
	op.log(kind, logged)
	row.Value = nil
	return row
}

// deleteIfMatches deletes a register if it has the expected version, and reports whether it had.
func (op *operation) deleteIfMatches(w txstore.Write) bool {
	matches := op.version(w.Register) == w.Old
	w.Value = nil
	if matches {
		op.store(w, op.nextRevision())
	}
	return matches
}

// Swap implements txstore.Ops.
func (o *ops) Swap(ctx context.Context, w txstore.Write) (txstore.Row, error) {
	return transact(ctx, o, access{write: true, create: true}, func(op *operation) (txstore.Row, error) {
		if op.version(w.Register) != w.Old {
			current, _ := op.entry(txstore.Key{Queue: w.Register})
			return current, driver.ErrConflict
		}
		return op.store(w, op.nextRevision()), nil
	})
}

// Delete implements txstore.Ops.
func (o *ops) Delete(ctx context.Context, writes []txstore.Write) ([]bool, error) {
	return transact(ctx, o, access{write: true, create: true}, func(op *operation) ([]bool, error) {
		deleted := make([]bool, len(writes))
		for i, w := range writes {
			deleted[i] = op.deleteIfMatches(w)
		}
		return deleted, nil
	})
}

// Complete implements txstore.Ops.
func (o *ops) Complete(ctx context.Context, key txstore.Key, register txstore.Write) error {
	_, err := transact(ctx, o, access{write: true, create: true}, func(op *operation) (any, error) {
		if !op.deleteIfMatches(register) {
			return nil, driver.ErrConflict
		}
		op.remove(key, txstore.Delete)
		return nil, nil
	})
	return err
}
