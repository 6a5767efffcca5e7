package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestOwnEntriesAhead has two sessions enter a queue again and again, and leave it from the front, from the back and
// in between. Each entry is told of the one directly ahead, whoever made that.
func TestOwnEntriesAhead(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	client := etcdtest.Start(t).Client(t)
	sessions := []driver.Session{connect(t, client), connect(t, client)}
	type place struct {
		by    driver.Session
		entry driver.Entry
	}
	var queue []place
	for i := range 60 {
		by := sessions[i/7%2]
		own, ahead := enter(t, by)
		if len(queue) == 0 {
			require.Nil(t, ahead)
		} else {
			require.NotNil(t, ahead, "entry %d", i)
			require.Equal(t, queue[len(queue)-1].entry.ID, ahead.ID)
		}
		queue = append(queue, place{by, own})
		if i%20 == 19 { // all
			for _, p := range queue {
				require.NoError(t, p.by.Leave(ctx, p.entry))
			}
			queue = nil
			continue
		}
		for range i % 3 {
			at := i * 5 % len(queue)
			p := queue[at]
			require.NoError(t, p.by.Leave(ctx, p.entry))
			if err := p.by.Leave(ctx, p.entry); err != nil { // a second time
				require.ErrorIs(t, err, driver.ErrGone)
			}
			queue = append(queue[:at], queue[at+1:]...)
			if len(queue) == 0 {
				break
			}
		}
	}
}
