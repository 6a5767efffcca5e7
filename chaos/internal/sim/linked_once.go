package sim

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ batch.Recorder = (*fullSession)(nil)

func (s *fullSession) EnterAndCheck(ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue) (driver.Entry, *driver.Entry, []bool, error) {
	type findings struct {
		ahead *driver.Entry
		empty []bool
	}
	own, found, err := enter(ctx, s.linkedSession, func(ctx context.Context) (own driver.Entry, found findings, err error) {
		own, found.ahead, err = s.session.Enter(ctx, q, value)
		if err == nil && found.ahead == nil {
			for _, r := range registers {
				found.empty = append(found.empty, len(s.ensemble.list(driver.Scope{Space: r.Space, Name: r.Name})) == 0)
			}
		}
		return own, found, err
	})
	if found.empty != nil {
		s.link.ran("EnterAndCheck")
	}
	return own, s.presentAhead(found.ahead), found.empty, err
}

func (s *fullSession) CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error {
	if s.link.declines() {
		return batch.ErrDeclined
	}
	s.link.ran("CreateAndLeave")
	return exec(ctx, s.link, "CreateAndLeave", func(ctx context.Context) error {
		_, err := s.ensemble.store.Swap(ctx, driver.Entry{Queue: register}, value)
		if errors.Is(err, driver.ErrConflict) {
			return batch.ErrDeclined
		}
		if err == nil {
			_ = s.session.Leave(ctx, own) // like etcd, it writes the value even if the entry is gone
		}
		return err
	})
}

// oncePaths returns the Paths for the requests that a Once combines.
func oncePaths() []string { return []string{etcd.path("EnterAndCheck"), etcd.path("CreateAndLeave")} }
