package recipes

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// TestHoldingSinceIsPerHolder checks that a reader keeps its own grant time when the reader ahead of it leaves.
func TestHoldingSinceIsPerHolder(t *testing.T) {
	t.Parallel()
	cache := newObjectCache(locateObject, Filter{})
	emit := func(typ driver.EventType, id string, revision uint64, mode string) {
		cache.apply(driver.Event{Type: typ, Entry: driver.Entry{
			Queue: driver.Queue{Space: driver.SpaceLock, Name: "index"}, ID: id, Revision: revision,
			Value: fmt.Appendf(nil, `{"kind":"rwmutex","mode":%q,"timed":true,"since":"2026-03-01T12:00:0%dZ"}`, mode, revision),
		}})
	}
	snapshot := func() Object { return cache.live[objectKey{KindLock.family(), "index"}].snapshot("index") }
	cache.apply(driver.Event{Type: driver.Reset})
	emit(driver.Put, "a", 1, modeShared)
	cache.apply(driver.Event{Type: driver.Synced})
	emit(driver.Put, "b", 2, modeShared)
	emit(driver.Put, "w", 3, "")
	both := snapshot()
	require.Len(t, both.HoldingSince, 2)
	require.Equal(t, both.Entries[0].Since, both.HeldSince, "an unobserved grant should fall back to Since")
	require.NotEqual(t, both.Entries[1].Since, both.HoldingSince[1])

	emit(driver.Delete, "a", 0, "")
	require.Equal(t, both.HoldingSince[1:], snapshot().HoldingSince)
	require.Equal(t, both.HoldingSince[1], snapshot().HeldSince)

	// After a resync, a remaining holder keeps its grant time.
	cache.apply(driver.Event{Type: driver.Reset})
	emit(driver.Put, "b", 2, modeShared)
	emit(driver.Put, "w", 3, "")
	cache.apply(driver.Event{Type: driver.Synced})
	require.Equal(t, both.HoldingSince[1], snapshot().HeldSince)
	emit(driver.Delete, "b", 0, "")
	require.True(t, snapshot().HeldSince.After(both.HoldingSince[1]))
	emit(driver.Delete, "w", 0, "")
	require.Empty(t, snapshot().HoldingSince)
	require.True(t, snapshot().HeldSince.After(both.HoldingSince[1]), "HeldSince should be when the lock became free")
}
