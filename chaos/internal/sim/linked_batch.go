package sim

import (
	"context"
	"slices"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxBatch is the simulated server's limit. It is low, so that batches are split.
const maxBatch = 4

var _ batch.Session = (*fullSession)(nil)

func (*fullSession) Batches(driver.Queue) bool { return true }

func (s *fullSession) CountEmpty(ctx context.Context, queues []driver.Queue) (int, error) {
	s.link.ran("CountEmpty")
	return read(ctx, s.link, func(context.Context) (n int, _ error) {
		for n < len(queues) && len(s.ensemble.list(driver.Scope{Space: queues[n].Space, Name: queues[n].Name, First: true})) == 0 {
			n++
		}
		return n, nil
	})
}

func (s *fullSession) EnterBatch(ctx context.Context, entries []driver.Entry) ([]batch.Entered, error) {
	s.link.ran("EnterBatch")
	declined := s.declineSome(entries)
	_, outcomes, err := enter(ctx, s.linkedSession, func(ctx context.Context) (_ driver.Entry, outcomes []batch.Entered, _ error) {
		outcomes = slices.Repeat([]batch.Entered{batch.Failed(batch.ErrDeclined)}, len(declined))
		for i := range outcomes {
			if !declined[i] {
				own, ahead, err := s.session.Enter(ctx, entries[i].Queue, entries[i].Value)
				outcomes[i] = func(context.Context) (driver.Entry, *driver.Entry, error) {
					return s.ensemble.present(own), s.presentAhead(ahead), err
				}
			}
		}
		return driver.Entry{}, outcomes, nil
	})
	return outcomes, err
}

func (s *fullSession) LeaveBatch(ctx context.Context, own []driver.Entry) ([]error, error) {
	s.link.ran("LeaveBatch")
	declined := s.declineSome(own)
	return write(ctx, s.link, "LeaveBatch", func(ctx context.Context) ([]error, error) {
		outcomes := slices.Repeat([]error{batch.ErrDeclined}, len(declined))
		for i := range outcomes {
			if !declined[i] {
				outcomes[i] = s.session.Leave(ctx, own[i])
			}
		}
		return outcomes, nil
	})
}

// declineSome returns, for each member that fits into a batch, whether it is declined. All copies of a request agree on that.
func (s *fullSession) declineSome(members []driver.Entry) []bool {
	declined := make([]bool, min(len(members), maxBatch))
	for i := range declined {
		declined[i] = s.link.declines()
	}
	return declined
}
