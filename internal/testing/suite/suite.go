// Package suite contains the shared setup for the conformance suites of packages that build on recipes.
package suite

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// ShortTTL is for real-time tests that wait for a session to expire.
const ShortTTL = 2 * time.Second

// A Test is one test of a suite.
type Test struct {
	Name string
	Run  func(t *testing.T, w *Env)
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
	run := func(t *testing.T, tc Test) {
		simtime.Run(t, server, start, func(t *testing.T, server recipetest.Server) { tc.Run(t, newEnv(server, tc.Name)) })
	}
	for _, tc := range exclusive {
		t.Run(tc.Name, func(t *testing.T) { run(t, tc) })
	}
	t.Run("shared", func(t *testing.T) {
		for _, tc := range shared {
			t.Run(tc.Name, func(t *testing.T) {
				t.Parallel()
				run(t, tc)
			})
		}
	})
}

// An Env is the environment of one test: a server and a root that no other test uses.
type Env struct {
	Server recipetest.Server
	Root   string
}

func newEnv(server recipetest.Server, name string) *Env {
	return &Env{server, fmt.Sprintf("/suite-%s-%x", strings.ToLower(name), time.Now().UnixNano())}
}

// Client opens a client. A cleanup closes it, and fails the test if Close returns an error.
func (w *Env) Client(t testing.TB, o recipetest.Options) *recipes.Client {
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
func (w *Env) Open(t testing.TB, o recipetest.Options) *recipes.Client {
	t.Helper()
	o.Root, o.TTL = w.Root, quiet.SessionTTL(t, o.TTL)
	return w.Server.Open(t, o)
}

// WaitForEntries waits until the named lock has n entries.
func WaitForEntries(t testing.TB, c *recipes.Client, name string, n int) {
	t.Helper()
	testwait.Eventually(t, fmt.Sprintf("%d entries in the wait queue", n), func() bool {
		lock, err := c.Inspect(testwait.Context(t), name)
		require.NoError(t, err)
		return len(lock.Entries) == n
	})
}

// FlushRequests makes a few round trips on c, so that a concurrent call on c whose entry is already visible has started
// waiting. This works because a client receives replies in order.
func FlushRequests(t testing.TB, c *recipes.Client) {
	t.Helper()
	m, err := c.Mutex("entered", nil)
	require.NoError(t, err)
	for range 3 {
		hold, err := m.Lock(testwait.Context(t))
		require.NoError(t, err)
		require.NoError(t, hold.Unlock(testwait.Context(t)))
	}
}
