package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestEnterReturnsImmediatePredecessor lets two sessions enter a queue repeatedly, and leave from the front, the back
// and the middle. Enter must find the predecessor regardless of which session owns it.
func TestEnterReturnsImmediatePredecessor(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	client := etcdtest.Start(t).Client(t)
	sessions := []driver.Session{connect(t, client), connect(t, client)}
	type position struct {
		by    driver.Session
		entry driver.Entry
	}
	var queue []position
	for i := range 60 {
		session := sessions[i/7%2]
		own, ahead := enter(t, session)
		if len(queue) == 0 {
			require.Nil(t, ahead)
		} else {
			require.NotNil(t, ahead, "entry %d", i)
			require.Equal(t, queue[len(queue)-1].entry.ID, ahead.ID)
		}
		queue = append(queue, position{session, own})
		if i%20 == 19 { // empty the queue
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
			if err := p.by.Leave(ctx, p.entry); err != nil { // leave twice
				require.ErrorIs(t, err, driver.ErrGone)
			}
			queue = append(queue[:at], queue[at+1:]...)
			if len(queue) == 0 {
				break
			}
		}
	}
}
