package recipes_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A recoveringStore takes two seconds to open a session, and then fails its first renewal.
type recoveringStore struct{ driver.Store }

func (s recoveringStore) Connect(ctx context.Context) (driver.Session, error) {
	time.Sleep(2 * time.Second)
	session, err := s.Store.Connect(ctx)
	return &recoveringSession{Session: session}, err
}

type recoveringSession struct {
	driver.Session
	failed atomic.Bool
}

func (s *recoveringSession) Renew(ctx context.Context) error {
	if !s.failed.Swap(true) {
		return errors.New("connection reset")
	}
	return s.Session.Renew(ctx)
}

func TestSlowConnectSurvivesFailedRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := memory.NewStore(memory.NewServer(), &memory.Options{TTL: time.Second})
		require.NoError(t, err)
		c := newClient(t, recoveringStore{store})
		defer c.Close()
		hold := lock(t, c, "x")
		time.Sleep(time.Minute)
		require.NoError(t, hold.Context().Err())
	})
}
