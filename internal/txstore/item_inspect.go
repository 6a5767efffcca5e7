package txstore

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
)

var _ dispatch.Inspector = (*Store)(nil)

// TallyItems implements dispatch.Inspector.
func (s *Store) TallyItems(ctx context.Context, name string, prefix bool) (tallies []dispatch.Tally, err error) {
	err = s.resendLarge(ctx, func(ctx context.Context) (err error) {
		tallies, err = s.items.TallyItems(ctx, name, prefix, time.Now())
		return err
	})
	return tallies, err
}
