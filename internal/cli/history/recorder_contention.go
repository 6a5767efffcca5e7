package history

import (
	"context"

	"github.com/lockctl/lockctl/record"
)

// Contention implements the optional method of console.Recorder that the contention page requires.
func (r *Recorder) Contention(ctx context.Context, q record.ContentionQuery) (record.Contention, error) {
	db, err := r.open(ctx)
	if err != nil {
		return record.Contention{}, err
	}
	return db.Contention(ctx, q)
}
