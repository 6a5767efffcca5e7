package zk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// awaitEnd waits until the i-th hold of a lock is reported with the given end, which is "" while it lasts.
func awaitEnd(t *testing.T, p *recipetest.Past, name string, i int, want recipes.Ending) {
	t.Helper()
	require.Eventually(t, func() bool {
		holds := p.Holds(name)
		return len(holds) > i && holds[i].End == want
	}, waitTimeout, 5*time.Millisecond, "hold %d of %s with the end %q", i, name, want)
}

func TestMarksRelease(t *testing.T) {
	t.Parallel()
	for _, form := range []nodeForm{{}, {tag: 7}, {mark: driver.DetachableMark + "-0x1"}} {
		name := form.newPrefix() + firstSequence
		require.False(t, marksRelease(name))
		name = withMarkingVariant(name)
		require.True(t, marksRelease(name))
		require.Equal(t, form.tag, parseTag(name))
		require.Empty(t, parseContenders([]string{name + releasedSuffix}, false))
	}
	hex := strings.Repeat("e", 32)
	for _, name := range []string{"_c_" + hex + lockMarker, hex + kazooMarker, "_c_" + lockMarker} {
		require.False(t, marksRelease(name+firstSequence), name)
	}
}

func TestHistoryEndings(t *testing.T) {
	t.Parallel()
	h, root := newHarness(t, 1), rootFor(t)
	url := urlFor(h.Server, root)
	operator := dial(t, url, nil)
	past, _ := recipetest.Follow(t, operator, recipes.Position{})
	open := func(t *testing.T) *recipes.Client {
		c, err := Open(testCtx(t), connectTo(t, h.Server), withLongTimeouts(&Options{Root: root, TTL: quiet.TTL}))
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	// run checks the end of a hold that start begins, and that the returned function ends.
	run := func(name string, want recipes.Ending, start func(t *testing.T, name string) func() error) {
		t.Run(name, func(t *testing.T) {
			end := start(t, name)
			awaitEnd(t, past, name, 0, "")
			require.NoError(t, end())
			awaitEnd(t, past, name, 0, want)
		})
	}
	for kind, client := range map[string]func(*testing.T) *recipes.Client{
		"Dial": func(t *testing.T) *recipes.Client { return dial(t, url, nil) },
		"Open": open,
		"NoWritePermission": func(t *testing.T) *recipes.Client {
			return dial(t, url, &Options{ACL: gozk.WorldACL(gozk.PermRead | gozk.PermCreate | gozk.PermDelete)})
		},
	} {
		run("Unlock"+kind, recipes.EndReleased, func(t *testing.T, name string) func() error {
			hold := lock(t, client(t), name)
			return func() error { return hold.Unlock(testCtx(t)) }
		})
		run("Close"+kind, recipes.EndSession, func(t *testing.T, name string) func() error {
			c := client(t)
			lock(t, c, name)
			return c.Close
		})
	}
	run("UpdatedThenLost", recipes.EndSession, func(t *testing.T, name string) func() error {
		sess := newSession(t, h.Server, root, quiet.TTL)
		own := enter(t, sess, lockQueue(name), nil)
		return func() error {
			_, err := sess.Update(testCtx(t), own, []byte("{}"))
			return errors.Join(err, sess.Close(testCtx(t)))
		}
	})
	run("OlderVersion", recipes.EndUnknown, func(t *testing.T, name string) func() error {
		createAll(t, h.admin, nil, queueDir(root, name))
		node, err := h.admin.Create(queueDir(root, name)+"/"+newPrefix(), nil, gozk.FlagEphemeralSequential, gozk.WorldACL(gozk.PermAll))
		require.NoError(t, err)
		return func() error { return h.admin.Delete(node, anyVersion) }
	})
	for i := range 5 { // the notice, the release and the audit entry race
		run(fmt.Sprint("BreakOfPromptHolder", i), recipes.EndBroken, func(t *testing.T, name string) func() error {
			hold, ctx := lock(t, dial(t, url, nil), name), testCtx(t)
			context.AfterFunc(hold.Context(), func() { _ = hold.Unlock(ctx) })
			return func() error {
				seen := past.Holds(name)[0]
				return operator.Break(ctx, name, recipes.Entry{ID: seen.ID, Token: seen.Token, Session: seen.Session}, "test")
			}
		})
	}
	run("DetachedReleased", recipes.EndReleased, func(t *testing.T, name string) func() error {
		hold, err := dial(t, url, nil).AcquireDetached(testCtx(t), name, time.Hour, nil)
		require.NoError(t, err)
		return func() error {
			_, err := operator.ReleaseDetached(testCtx(t), hold.Key)
			return err
		}
	})
	run("DetachedExpired", recipes.EndSession, func(t *testing.T, name string) func() error {
		tier.RealTime(t)
		_, err := dial(t, url, nil).AcquireDetached(testCtx(t), name, 2*time.Second, nil)
		require.NoError(t, err)
		return func() error { return lock(t, operator, name).Unlock(testCtx(t)) }
	})
}

func TestEndingsMissedWhileDisconnected(t *testing.T) {
	t.Parallel()
	h, root := newHarness(t, 1), rootFor(t)
	url, link := urlFor(h.Server, root), linkTo(t, h.Addrs()[0])
	survivor, victim := dial(t, url, nil), dial(t, url, nil)
	lock(t, victim, "lost before the watch")
	past, _ := recipetest.Follow(t, dial(t, "zk://"+link.Addr()+root, nil), recipes.Position{})

	holds := map[string]*recipes.Hold{}
	for _, name := range []string{"released", "released and taken", "released and recreated", "lost after a handoff"} {
		holds[name] = lock(t, survivor, name)
		awaitEnd(t, past, name, 0, "")
	}
	for _, name := range []string{"lost", "lost and taken"} {
		lock(t, victim, name)
		awaitEnd(t, past, name, 0, "")
	}
	m, err := victim.Mutex("lost after a handoff", nil)
	require.NoError(t, err)
	next := locktest.Async(testCtx(t), m.Lock)
	awaitEnd(t, past, "lost after a handoff", 1, "")
	require.NoError(t, holds["lost after a handoff"].Unlock(testCtx(t)))
	require.NoError(t, next.Wait(t).Err)
	awaitEnd(t, past, "lost after a handoff", 0, recipes.EndReleased)
	createAll(t, h.admin, nil, queueDir(root, "older version"))
	older, err := h.admin.Create(queueDir(root, "older version")+"/"+newPrefix(), nil, gozk.FlagEphemeralSequential, gozk.WorldACL(gozk.PermAll))
	require.NoError(t, err)
	awaitEnd(t, past, "older version", 0, "")

	link.Stall(faultlink.Replies)
	require.NoError(t, victim.Close())
	require.NoError(t, h.admin.Delete(older, anyVersion))
	for _, name := range []string{"released", "released and taken", "released and recreated"} {
		require.NoError(t, holds[name].Unlock(testCtx(t)))
	}
	require.NoError(t, ignoreNoNode(h.admin.Delete(queueDir(root, "released and recreated"), anyVersion)))
	for _, name := range []string{"released and taken", "released and recreated", "lost and taken"} {
		lock(t, survivor, name)
	}
	link.Cut()
	link.Resume()

	awaitEnd(t, past, "lost and taken", 1, "") // the snapshot follows the losses
	for _, name := range []string{"lost before the watch", "lost", "lost and taken"} {
		require.Equal(t, recipes.EndSession, past.Holds(name)[0].End, name)
	}
	require.Equal(t, recipes.EndSession, past.Holds("lost after a handoff")[1].End)
	for _, name := range []string{"released", "released and taken", "released and recreated", "older version"} {
		require.Empty(t, past.Holds(name)[0].End, "%s: consumers treat a hold that the new snapshot lacks as unknown", name)
	}
}
