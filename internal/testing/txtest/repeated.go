package txtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// testRepeatedRequests checks the rules that RunDelivery depends on, and is quick enough to run on every store.
func testRepeatedRequests(t *testing.T, e env) {
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		const session = "0123456789abcdef"
		q := driver.Queue{Space: driver.SpaceLock, Name: lockName}
		require.NoError(t, b.Ops.OpenSession(ctx, session, time.Minute))
		enter := txstore.Enter{Session: session, Sequence: 1, Queue: q, ID: session + "-1", Value: []byte("{}")}
		first, err := b.Ops.Enter(ctx, enter)
		require.NoError(t, err)
		again, err := b.Ops.Enter(ctx, enter)
		require.NoError(t, err)
		require.Equal(t, first.Own.Key, again.Own.Key)
		require.Nil(t, again.Ahead)

		_, err = b.Ops.Update(ctx, session, first.Own.Key, 2, []byte(`{"newer":1}`))
		require.NoError(t, err)
		_, err = b.Ops.Update(ctx, session, first.Own.Key, 1, []byte(`{"older":1}`))
		require.NoError(t, err)
		snapshot, err := b.Ops.Read(ctx, driver.Scope{Space: q.Space, Name: q.Name})
		require.NoError(t, err)
		require.Len(t, snapshot.Rows, 1)
		require.JSONEq(t, `{"newer":1}`, string(snapshot.Rows[0].Value))

		require.NoError(t, b.Ops.Leave(ctx, session, first.Own.Key))
		_, err = b.Ops.Enter(ctx, enter)
		require.ErrorIs(t, err, txstore.ErrDuplicate)
		next := enter
		next.Sequence, next.ID = 2, session+"-2"
		second, err := b.Ops.Enter(ctx, next)
		require.NoError(t, err)
		require.Nil(t, second.Ahead)
		require.ErrorIs(t, b.Ops.Leave(ctx, session, first.Own.Key), driver.ErrGone)
		_, err = b.Ops.Locate(ctx, session, second.Own.Key)
		require.NoError(t, err)
	})
}
