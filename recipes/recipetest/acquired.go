package recipetest

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testHeldSinceExcludesWait checks that an observer that did not see a handoff counts a hold from the acquisition, not
// from the start of the wait.
func testHeldSinceExcludesWait(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	type lockers = []recipes.Locker[*recipes.Hold]
	readers, permits := rwmutex(t, b, "readers").RLocker(), semaphore(t, b, "semaphore", 2)
	waiters := map[string]lockers{
		"mutex":     {mutex(t, b, "mutex")},
		"publisher": {mutex(t, b, "publisher")},
		"writer":    {rwmutex(t, b, "writer")},
		"readers":   {readers, readers},
		"semaphore": {permits, permits},
	}
	blockers, attempts := map[string]*recipes.Hold{}, map[string][]*attempt{}
	for name, all := range waiters {
		blockers[name] = lock(t, mutex(t, a, name))
		for _, l := range all {
			attempts[name] = append(attempts[name], lockAsync(t.Context(), l))
		}
		env.waitForEntries(t, a, name, 1+len(all))
	}
	time.Sleep(time.Second) // the shortest wait that a holder records
	for name, blocker := range blockers {
		released := time.Now()
		unlock(t, blocker)
		for _, waiter := range attempts[name] {
			if hold := waiter.Granted(t); name == "publisher" {
				require.NoError(t, hold.Publish(testContext(t), "value"))
			}
		}
		granted := time.Now()
		eventually(t, "the holders of "+name+" to date from the handoff", func() bool {
			o := inspect(t, a, name)
			return o.Holding == len(attempts[name]) &&
				!slices.ContainsFunc(o.HoldingSince, func(at time.Time) bool { return at.Before(released) || at.After(granted) })
		})
		o := inspect(t, a, name)
		require.True(t, o.Entries[0].Since.Before(released), "%s keeps the start of its wait", name)
		require.Equal(t, name == "publisher", o.Entries[0].Published != nil)
		for _, waiter := range attempts[name] {
			unlock(t, waiter.Hold)
		}
	}
}
