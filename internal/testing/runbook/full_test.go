package runbook_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A fullStore has locks and stored objects, for checks that run once the store has run out of space. All names start with "f/".
type fullStore struct {
	t      *testing.T
	cli    func(args ...string) (stdout, stderr string, err error)
	client *recipes.Client

	unlocked, broken *recipes.Hold
	waiter           string // the ID of an entry behind unlocked
	evicted          chan error
	released         recipes.HoldKey
	working          recipes.HoldKey // has work attached
	work             *recipes.Hold
	items            []string // the first is claimed, and the second is a dead letter
	claimed          *recipes.Item[int]
}

func prepareFullStore(t *testing.T, url string) *fullStore {
	ctx := t.Context()
	c, waiter := must(lockctl.Dial(ctx, url, nil)), must(lockctl.Dial(ctx, url, nil))
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		require.NoError(t, waiter.Close())
	})
	f := &fullStore{t: t, cli: cli(t, url), client: c, evicted: make(chan error, 1)}
	f.unlocked, f.broken = must(must(c.Mutex("f/unlocked", nil)).Lock(ctx)), must(must(c.Mutex("f/broken", nil)).Lock(ctx))
	go func() { f.evicted <- errorOf(must(waiter.Mutex("f/unlocked", nil)).Lock(ctx)) }()
	testwait.Eventually(t, "the waiter", func() bool { return len(must(c.Inspect(ctx, "f/unlocked")).Waiters()) == 1 })
	f.waiter = must(c.Inspect(ctx, "f/unlocked")).Waiters()[0].ID
	f.released = must(c.AcquireDetached(ctx, "f/released", time.Hour, nil)).Key
	must(c.AcquireDetached(ctx, "f/canceled", time.Hour, &recipes.DetachedOptions{ID: "run"}))
	f.working = must(c.AcquireDetached(ctx, "f/detached", time.Hour, &recipes.DetachedOptions{ID: "step"})).Key
	f.work = must(waiter.AttachDetached(ctx, f.working, 0))
	context.AfterFunc(f.work.Context(), func() { _ = f.work.Unlock(context.Background()) }) // it returns the loss

	queue := must(recipes.NewQueue[int](c, "f/queue", &recipes.QueueOptions{MaxAttempts: 1}))
	for i := range 4 {
		f.items = append(f.items, must(queue.Put(ctx, i, nil)))
	}
	f.claimed = must(queue.Take(ctx))
	require.NoError(t, must(queue.Take(ctx)).Return(ctx, 0))
	once := must(recipes.NewOnce[int](c, "f/once", &recipes.OnceOptions{Retention: time.Hour}))
	must(once.Do(ctx, "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil }))
	f.run("queue pause f/queue", "barrier set f/barrier", "set f/value 1", "limit set f/limit --rate 1/s", "freeze f/frozen --reason test")
	return f
}

func (f *fullStore) run(commands ...string) {
	f.t.Helper()
	for _, command := range commands {
		_, stderr, err := f.cli(strings.Fields(command)...)
		require.NoError(f.t, err, "lockctl %s: %s", command, stderr)
	}
}

// requireCause checks that doctor and the commands that need space report the full store.
func (f *fullStore) requireCause(cause string) {
	for _, command := range []string{
		"hold f/new -- true", "acquire f/new --for 1m", "hold f/detached --id step -- true", "ask f/broken --reason test",
		"limit take f/limit", "queue put f/new 1", "set f/new 1", "barrier lift f/barrier",
	} {
		_, stderr, err := f.cli(strings.Fields(command)...)
		require.Error(f.t, err, command)
		require.Equal(f.t, 1, strings.Count(stderr, cause), "lockctl %s: %s", command, stderr)
	}
	findings, _, err := f.cli("doctor")
	require.EqualError(f.t, err, "exit status 2")
	require.Contains(f.t, findings, "CRITICAL quota")
}

// freeLocks ends the holds and the wait, each in another way.
func (f *fullStore) freeLocks() {
	ctx := testwait.Context(f.t)
	f.run("break f/unlocked --yes --now --reason stuck --entry " + f.waiter)
	require.NoError(f.t, f.unlocked.Unlock(ctx))
	require.ErrorIs(f.t, <-f.evicted, recipes.ErrLost)
	f.run("break f/broken --yes --now --reason hung", "release "+f.released.String(), "release f/canceled --id run")
	testwait.Await(f.t, f.broken.Context().Done(), "the holder to notice the break")
	if _, err := f.client.ReleaseDetached(ctx, f.working); err != nil { // only some quotas let it tell the work to stop
		require.ErrorContains(f.t, err, "stop it yourself, or break the lock")
		require.NoError(f.t, context.Cause(f.work.Context()))
		f.run("break f/detached --yes --now --reason abandoned")
	}
	testwait.Await(f.t, f.work.Context().Done(), "the work to stop")
	require.Empty(f.t, must(f.client.Objects(ctx, recipes.Filter{Prefix: "f/", Kinds: []recipes.Kind{recipes.KindLock}})))
}

// freeSpace removes the stored objects. Call freeLocks first.
func (f *fullStore) freeSpace() {
	require.NoError(f.t, f.claimed.Ack(testwait.Context(f.t)))
	require.NoError(f.t, f.client.Close())
	f.run("unfreeze f/frozen", "rm f/barrier", "queue resume f/queue", "queue rm f/queue "+f.items[1], "queue rm f/queue "+f.items[2]+" --state ready",
		"rm f/queue", "rm f/once", "rm f/value", "limit prune f/limit", "limit rm f/limit")
	left, _, err := f.cli("ls")
	require.NoError(f.t, err)
	require.NotContains(f.t, left, "f/")
}
