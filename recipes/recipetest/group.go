package recipetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

func group(t testing.TB, c *recipes.Client, name string) *recipes.Group {
	t.Helper()
	g, err := c.Group(name)
	require.NoError(t, err)
	return g
}

func join(t testing.TB, g *recipes.Group, meta string) *recipes.Membership {
	t.Helper()
	m, err := g.Join(testContext(t), meta)
	require.NoError(t, err)
	return m
}

func listMembers(t testing.TB, g *recipes.Group) []recipes.Member {
	t.Helper()
	members, err := g.Members(testContext(t))
	require.NoError(t, err)
	return members
}

// describeMembers returns the members' metadata, separated by spaces.
func describeMembers(members []recipes.Member) string {
	var all []string
	for _, m := range members {
		all = append(all, strings.Trim(string(m.Meta), `"`))
	}
	return strings.Join(all, " ")
}

func testGroup(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	ga, gb := group(t, a, "workers"), group(t, b, "workers")
	require.Empty(t, listMembers(t, gb))
	ma, mb := join(t, ga, "one"), join(t, gb, "two")
	twice := join(t, ga, "three")
	other := join(t, group(t, a, "others"), "else")
	members := listMembers(t, gb)
	require.Equal(t, "one two three", describeMembers(members))
	require.Equal(t, ma.ID(), members[0].ID)
	require.Equal(t, "b", members[1].Owner.Label)
	require.Equal(t, b.SessionID(), members[1].Session)
	require.NotEqual(t, ma.ID(), twice.ID())
	require.True(t, ma.Deadline().After(time.Now()))

	require.NoError(t, ma.Update(ctx, "first"))
	require.NoError(t, mb.Update(ctx, nil))
	require.Equal(t, "first  three", describeMembers(listMembers(t, ga)), "updates preserve the order")

	require.NoError(t, ma.Leave(ctx))
	require.NoError(t, ma.Leave(ctx), "Leave is idempotent")
	require.NotErrorIs(t, context.Cause(ma.Context()), recipes.ErrLost)
	require.ErrorIs(t, ma.Update(ctx, nil), recipes.ErrLost)
	require.NoError(t, twice.Leave(ctx))
	require.Len(t, listMembers(t, ga), 1)
	require.NoError(t, mb.Leave(ctx))
	require.NoError(t, other.Leave(ctx))

	_, err := a.Group("")
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = ga.Join(ctx, strings.Repeat("x", 65<<10))
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// A groupWatcher records the latest member list from Group.Watch.
type groupWatcher struct {
	mu      sync.Mutex
	latest  string
	updates int
}

func (env *testEnv) watchGroup(t testing.TB, g *recipes.Group) *groupWatcher {
	w := &groupWatcher{}
	runUntilCleanup(t, "Group.Watch", func(ctx context.Context) {
		for members, err := range g.Watch(ctx) {
			if !assert.NoError(t, err) {
				return
			}
			w.mu.Lock()
			w.latest, w.updates = describeMembers(members), w.updates+1
			w.mu.Unlock()
		}
	})
	eventually(t, "the watch to be live", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.updates > 0
	})
	return w
}

func (w *groupWatcher) waitFor(t testing.TB, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the watch to show %q", want), func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.latest == want
	})
}

func testGroupWatch(t *testing.T, env *testEnv) {
	ctx := context.Background()
	link := env.server.Link(t)
	a := env.client(t, Options{})
	g := group(t, a, "watched")
	w := env.watchGroup(t, group(t, env.client(t, Options{Link: link}), "watched"))
	one := join(t, g, "1")
	w.waitFor(t, "1")
	two := join(t, g, "2")
	w.waitFor(t, "1 2")
	require.NoError(t, one.Update(ctx, "uno"))
	w.waitFor(t, "uno 2")
	link.Cut()
	require.NoError(t, one.Leave(ctx))
	three := join(t, g, "3")
	w.waitFor(t, "2 3")
	for i := range 20 { // the watch may coalesce these updates
		require.NoError(t, two.Update(ctx, i))
	}
	w.waitFor(t, "19 3")
	require.NoError(t, two.Leave(ctx))
	require.NoError(t, three.Leave(ctx))
	w.waitFor(t, "")
}

func testGroupLoss(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	ga, gb := group(t, a, "loss"), group(t, b, "loss")
	w := env.watchGroup(t, gb)
	lost, stays := join(t, ga, "lost"), join(t, gb, "stays")
	w.waitFor(t, "lost stays")
	env.server.Expire(t, a.SessionID())
	w.waitFor(t, "stays")
	await(t, lost.Context().Done(), "the member to detect the loss")
	require.ErrorIs(t, context.Cause(lost.Context()), recipes.ErrLost)
	require.ErrorIs(t, lost.Update(ctx, "here"), recipes.ErrLost)
	require.ErrorIs(t, lost.Leave(ctx), recipes.ErrLost)
	again := join(t, ga, "again")
	w.waitFor(t, "stays again")
	require.NoError(t, again.Leave(ctx))
	require.NoError(t, stays.Leave(ctx))
}
