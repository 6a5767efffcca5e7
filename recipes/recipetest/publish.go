package recipetest

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func testPublish(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c, observer := env.client(t, Options{Label: "a"}), env.client(t, Options{})
	m, err := c.RWMutex("shown", &recipes.MutexOptions{Kind: "leader", Publish: map[string]int{"n": 0}})
	require.NoError(t, err)
	hold := wlock(t, m)
	requirePublished := func(want string) {
		t.Helper()
		queue := env.entries(t, observer, "shown")
		require.Len(t, queue, 1)
		require.Equal(t, want, string(queue[0].Published))
		require.EqualValues(t, "leader", queue[0].Kind)
		require.Equal(t, "a", queue[0].Owner.Label)
	}
	requirePublished(`{"n":0}`)
	since := env.entries(t, observer, "shown")[0].Since
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	seen, synced := "", false
	for change, err := range observer.Watch(watching, recipes.Filter{Kinds: []recipes.Kind{"leader"}, Name: "shown"}) {
		require.NoError(t, err)
		synced = synced || change.Kind == recipes.WatchSynced
		if change.Kind == recipes.WatchSynced {
			require.NoError(t, hold.Publish(ctx, "text"))
			continue
		}
		require.Equal(t, "shown", change.Object.Name)
		seen = string(change.Object.Entries[0].Published)
		if synced {
			cancel()
		}
	}
	require.Equal(t, `"text"`, seen)
	require.NoError(t, m.Downgrade(ctx, hold))
	requirePublished(`"text"`)
	require.True(t, env.entries(t, observer, "shown")[0].Shared)
	require.NoError(t, hold.Publish(ctx, nil))
	requirePublished("")
	require.True(t, env.entries(t, observer, "shown")[0].Shared)
	require.Equal(t, since, env.entries(t, observer, "shown")[0].Since)

	for _, bad := range []any{func() {}, strings.Repeat("x", 65<<10)} {
		require.ErrorIs(t, hold.Publish(ctx, bad), recipes.ErrInvalid)
		_, err = c.Mutex("shown", &recipes.MutexOptions{Publish: bad})
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	_, err = c.Mutex("shown", &recipes.MutexOptions{Kind: "a\nb"})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	unlock(t, hold)
	require.ErrorIs(t, hold.Publish(ctx, 1), recipes.ErrLost)
}

// testPublishLostReply checks that a value is stored when Publish returns, even if a reply was lost.
func testPublishLostReply(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, observer := env.client(t, Options{Link: link}), env.client(t, Options{})
	hold := lock(t, mutex(t, c, "shown"))
	for i := range faultRounds {
		link.LoseReply()
		require.NoError(t, hold.Publish(context.Background(), i))
		require.JSONEq(t, fmt.Sprint(i), string(env.entries(t, observer, "shown")[0].Published))
	}
	unlock(t, hold)
}

func testPublishAfterLoss(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "shown"))
	next := lockAsync(ctx, mutex(t, b, "shown"))
	env.waitForEntries(t, b, "shown", 2)
	env.server.Remove(t, env.root, "shown")
	require.NoError(t, next.Wait(t).Err)
	require.ErrorIs(t, hold.Publish(ctx, "late"), recipes.ErrLost)
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost, "Publish detected the loss")
	queue := env.entries(t, b, "shown")
	require.Len(t, queue, 1, "Publish did not recreate the entry")
	require.Equal(t, json.RawMessage(nil), queue[0].Published)
	unlock(t, next.Hold)
	env.server.Expire(t, a.SessionID())
	require.ErrorIs(t, hold.Publish(ctx, "late"), recipes.ErrLost)
	require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
}
