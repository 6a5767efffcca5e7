package drivertest

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// register returns the empty entry of a register that belongs to the current round.
func (f *fixture) register(part string) driver.Entry {
	return driver.Entry{Queue: driver.Queue{Space: driver.SpaceItem, Name: f.queue.Name + driver.PartSeparator + part}}
}

func (f *fixture) swap(old driver.Entry, value string) driver.Entry {
	f.t.Helper()
	written, err := f.rival.store.Swap(f.ctx, old, []byte(value))
	require.NoError(f.t, err)
	return written
}

// value returns a register's value, or "" if it is empty.
func (f *fixture) value(e driver.Entry) (value string) {
	f.t.Helper()
	for _, stored := range f.list(e.Queue) {
		value += string(stored.Value)
	}
	return value
}

// testRegisterModel writes with the current entry and with outdated ones, also from before a deletion.
func testRegisterModel(t *testing.T, server Server) {
	f, random := newFixture(t, server), rand.New(rand.NewPCG(1, 1))
	current := f.register("a")
	history, revision := []driver.Entry{current}, uint64(0)
	for i := range 100 {
		old, value := current, fmt.Append(nil, i)
		if random.IntN(2) == 0 {
			old = history[max(0, len(history)-1-random.IntN(4))]
		}
		if random.IntN(3) == 0 && old.ID != "" {
			value = nil
		}
		got, err := f.subject.store.Swap(f.ctx, old, value)
		switch {
		case old.Version != current.Version:
			require.ErrorIs(t, err, driver.ErrConflict)
			require.Equal(t, []any{current.Queue, current.Version, current.Value}, []any{got.Queue, got.Version, got.Value})
		case value == nil:
			require.NoError(t, err)
			current = f.register("a")
		default:
			require.NoError(t, err)
			require.Greater(t, got.Revision, revision)
			current, revision = got, got.Revision
		}
		history = append(history, current)
		require.Equal(t, string(current.Value), f.value(current))
	}
}

// testOneWriterWins lets two clients change a register from the same entry.
func testOneWriterWins(t *testing.T, server Server) {
	f := newFixture(t, server)
	for name, want := range map[string]string{"create": "subject", "replace": "subject", "delete": "", "batch": ""} {
		f.queue.Name = name
		f.interleave(func() {
			old := f.register("a")
			if name != "create" {
				old = f.swap(old, "old")
			}
			other := f.swap(f.register("b"), "other")
			var err, rivalErr error
			deleted := []bool{false, true}
			f.race(func() {
				switch name {
				case "batch":
					if deleted, err = f.subject.store.DeleteBatch(f.ctx, []driver.Entry{other, old}); err == nil && !deleted[1] {
						err = driver.ErrConflict
					}
				case "delete":
					_, err = f.subject.store.Swap(f.ctx, old, nil)
				default:
					_, err = f.subject.store.Swap(f.ctx, old, []byte(want))
				}
			}, func() { _, rivalErr = f.rival.store.Swap(f.ctx, old, []byte("rival")) })
			require.Equal(t, deleted[0], f.value(other) == "")
			if rivalErr == nil {
				require.ErrorIs(t, err, driver.ErrConflict, f.queue.Name)
				require.False(t, name == "batch" && deleted[1])
				require.Equal(t, "rival", f.value(old))
				return
			}
			require.ErrorIs(t, rivalErr, driver.ErrConflict)
			require.NoError(t, err)
			require.Equal(t, want, f.value(old))
		})
	}
}

// newItem returns a work queue's item and the queue of its claims.
func (f *fixture) newItem() (item driver.Entry, claims driver.Queue) {
	item, claims = f.swap(f.register("a"), "new"), f.register("a").Queue
	claims.Space = driver.SpaceClaim
	// On ZooKeeper, Claim declines until Enter has created the parent of the claims.
	other, _, err := f.rival.session.Enter(f.ctx, driver.Queue{Space: claims.Space, Name: claims.Name + "-other"}, []byte("{}"))
	require.NoError(f.t, err)
	f.leave(f.rival, other)
	return item, claims
}

func testClaim(t *testing.T, server Server) {
	f := newFixture(t, server)
	s := f.subject.session
	stale, claims := f.newItem()
	item := f.swap(stale, "changed")
	requireState := func(value string, entries ...driver.Entry) {
		t.Helper()
		require.Equal(t, value, f.value(item))
		require.Equal(t, ids(entries...), ids(f.list(claims)...))
	}

	_, err := s.Peek(f.ctx, stale)
	require.ErrorIs(t, err, driver.ErrConflict)
	peeked, err := s.Peek(f.ctx, driver.Entry{Queue: item.Queue, ID: item.ID, Revision: item.Revision})
	require.NoError(t, err)
	require.Equal(t, "changed", string(peeked.Value))

	_, _, err = s.Claim(f.ctx, claims, []byte("{}"), stale, []byte("claimed"))
	require.ErrorIs(t, err, driver.ErrConflict)
	requireState("changed")
	own, written, err := s.Claim(f.ctx, claims, []byte("{}"), peeked, []byte("claimed"))
	require.NoError(t, err)
	requireState("claimed", own)
	require.Equal(t, f.only(claims).Revision, own.Revision)
	_, _, err = f.rival.session.Claim(f.ctx, claims, []byte("{}"), written, []byte("stolen"))
	require.ErrorIs(t, err, driver.ErrOccupied)
	requireState("claimed", own)

	require.ErrorIs(t, s.Complete(f.ctx, own, item), driver.ErrConflict)
	requireState("claimed", own)
	require.NoError(t, s.Complete(f.ctx, own, written))
	requireState("")

	item = f.swap(f.register("a"), "again")
	require.ErrorIs(t, s.Complete(f.ctx, own, written), driver.ErrConflict)
	requireState("again")
}

// testOneClaimWins lets a rival join the claims, as a worker does for which Claim has declined.
func testOneClaimWins(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		item, claims := f.newItem()
		var (
			ahead *driver.Entry
			err   error
		)
		f.race(func() { _, _, err = f.subject.session.Claim(f.ctx, claims, []byte("{}"), item, []byte("claimed")) }, func() {
			var rivalErr error
			_, ahead, rivalErr = f.rival.session.Enter(f.ctx, claims, []byte("{}"))
			require.NoError(t, rivalErr)
		})
		if ahead == nil {
			require.ErrorIs(t, err, driver.ErrOccupied)
			require.Equal(t, "new", f.value(item))
		} else {
			require.NoError(t, err)
		}
	})
}
