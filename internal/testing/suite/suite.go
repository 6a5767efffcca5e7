// Package suite contains the shared setup for the conformance suites of packages that build on recipes.
package suite

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// Session TTLs for tests.
const (
	CalmTTL  = 20 * time.Second // for tests in which no session should expire
	ShortTTL = 2 * time.Second  // for tests that wait for a session to expire
)

// A Test is one test of a suite.
type Test struct {
	Name string
	Run  func(t *testing.T, w *World)
}

// Names returns the names of the tests.
func Names(tests ...[]Test) []string {
	var names []string
	for _, tc := range slices.Concat(tests...) {
		names = append(names, tc.Name)
	}
	return names
}

// Run runs the tests on one server. The exclusive tests run first, one at a time, and then the shared tests run in
// parallel.
func Run(t *testing.T, start func(t testing.TB) recipetest.Server, exclusive, shared []Test) {
	server := start(t)
	for _, tc := range exclusive {
		t.Run(tc.Name, func(t *testing.T) { tc.Run(t, newWorld(server, tc.Name)) })
	}
	t.Run("shared", func(t *testing.T) {
		for _, tc := range shared {
			t.Run(tc.Name, func(t *testing.T) {
				t.Parallel()
				tc.Run(t, newWorld(server, tc.Name))
			})
		}
	})
}

// A World is the environment of one test: a server and a root that no other test uses.
type World struct {
	Server recipetest.Server
	Root   string
}

func newWorld(server recipetest.Server, name string) *World {
	return &World{server, fmt.Sprintf("/suite-%s-%x", strings.ToLower(name), time.Now().UnixNano())}
}

// Client opens a client. A cleanup closes it, and fails the test if Close returns an error.
func (w *World) Client(t testing.TB, o recipetest.Options) *recipes.Client {
	t.Helper()
	c := w.Open(t, o)
	t.Cleanup(func() {
		if o.Link != nil {
			o.Link.Resume()
		}
		require.NoError(t, c.Close())
	})
	return c
}

// Open opens a client that the caller must close.
func (w *World) Open(t testing.TB, o recipetest.Options) *recipes.Client {
	t.Helper()
	o.Root = w.Root
	if o.TTL == 0 {
		o.TTL = CalmTTL
	}
	return w.Server.Open(t, o)
}

// Queued waits until the named lock has n entries.
func Queued(t testing.TB, c *recipes.Client, name string, n int) {
	t.Helper()
	testwait.Eventually(t, fmt.Sprintf("%d entries in the wait queue", n), func() bool {
		lock, err := c.Inspect(testwait.Within(t), name)
		require.NoError(t, err)
		return len(lock.Entries) == n
	})
}

// Entered makes a few round trips on c, so that a concurrent call on c whose entry is already visible has started
// waiting. This works because a client receives replies in order.
func Entered(t testing.TB, c *recipes.Client) {
	t.Helper()
	m, err := c.Mutex("entered", nil)
	require.NoError(t, err)
	for range 3 {
		hold, err := m.Lock(testwait.Within(t))
		require.NoError(t, err)
		require.NoError(t, hold.Unlock(testwait.Within(t)))
	}
}
