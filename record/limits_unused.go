package record

import (
	"context"
	"fmt"
	"time"
)

// sweep deletes the objects and owners that no hold refers to. Each call covers a range of IDs, and all IDs are covered
// in about an hour.
func (r *Record) sweep(ctx context.Context) error {
	for _, t := range []struct {
		table, references string
		from              *int64
	}{
		{"lockctl_objects", "SELECT 1 FROM lockctl_holds WHERE object = t.id", &r.trimmer.nextObject},
		{"lockctl_owners", "SELECT 1 FROM lockctl_holds WHERE owner = t.id UNION ALL SELECT 1 FROM lockctl_holds WHERE breaker = t.id", &r.trimmer.nextOwner},
	} {
		var first, last int64
		ends := fmt.Sprintf("SELECT COALESCE((SELECT min(id) FROM %[1]s), 0), COALESCE((SELECT max(id) FROM %[1]s), 0)", t.table)
		if err := r.queryRow(ctx, ends, nil, &first, &last); err != nil {
			return err
		}
		if *t.from < first || *t.from > last {
			*t.from = first
		}
		to := *t.from + deleteBatchSize + (last-first)/int64(time.Hour/trimInterval)
		// Recently written rows stay, because a writer of any release may still have their IDs cached (see idCache).
		unused := "DELETE FROM " + t.table + " AS t WHERE id >= $1 AND id < $2 AND used < {hour} - 2 AND NOT EXISTS (" + t.references + ") RETURNING id"
		if _, err := r.deleteRows(ctx, unused, []any{*t.from, to}, func(int64) {}); err != nil {
			return err
		}
		*t.from = to
	}
	return nil
}
