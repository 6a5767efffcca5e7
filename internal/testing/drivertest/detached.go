package drivertest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

const detachableMark = driver.DetachableMark + "0123abcd"

// enterDetachable returns a detachable entry as List reports it, and its owner.
func (f *fixture) enterDetachable() (driver.Entry, *client) {
	f.t.Helper()
	owner := f.connect()
	own, _, err := owner.session.EnterDetachable(f.ctx, f.queue, []byte(`{"n":0}`), detachableMark)
	require.NoError(f.t, err)
	listed := f.only(f.queue)
	require.Equal(f.t, listed.Revision, own.Revision)
	owner.store.Detach(own.Session)
	return listed, owner
}

// extend extends an entry, and stores the sequence in its value.
func (f *fixture) extend(c *client, e driver.Entry, ttl time.Duration, sequence uint64) error {
	return c.store.Extend(f.ctx, e, fmt.Appendf(nil, `{"n":%d}`, sequence), ttl, sequence)
}

// detach returns an entry that has outlived its session, and lasts for an hour.
func (f *fixture) detach() driver.Entry {
	f.t.Helper()
	e, owner := f.enterDetachable()
	require.NoError(f.t, f.extend(owner, e, time.Hour, 1))
	require.NoError(f.t, owner.session.Close(f.ctx))
	return f.requireExtended(time.Hour, 1)
}

// requireExtended requires the queue's only entry to have a sequence and to last for about ttl, and returns it.
func (f *fixture) requireExtended(ttl time.Duration, sequence uint64) driver.Entry {
	f.t.Helper()
	e := f.only(f.queue)
	require.Contains(f.t, string(e.Value), fmt.Sprintf(`"n":%d}`, sequence))
	require.InDelta(f.t, ttl.Minutes(), f.server.Remaining(f.t, f.namespace, e).Minutes(), 5)
	return e
}

// requireStale requires the error of a call whose entry has changed or ended.
func requireStale(t *testing.T, err error) {
	t.Helper()
	require.True(t, errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrGone), "got %v", err)
}

// testDetachableToken checks that the owner knows the revision that other clients read, because the hold's key contains it.
func testDetachableToken(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		var (
			own driver.Entry
			err error
		)
		f.race(func() { own, _, err = f.subject.session.EnterDetachable(f.ctx, f.queue, []byte("{}"), detachableMark) },
			func() { f.leave(f.rival, f.enter(f.rival)) })
		require.NoError(t, err)
		require.Equal(t, f.only(f.queue).Revision, own.Revision)
	})
}

// testClose checks that a session takes only its own entries with it.
func testClose(t *testing.T, server Server) {
	f := newFixture(t, server)
	holder := f.enter(f.rival)
	_, _, err := f.subject.session.EnterDetachable(f.ctx, f.queue, []byte("{}"), detachableMark)
	require.NoError(t, err)
	require.NoError(t, f.subject.session.Close(f.ctx))
	require.Equal(t, holder.ID, f.only(f.queue).ID)
}

func testExtend(t *testing.T, server Server) {
	f := newFixture(t, server)
	first := f.detach()
	require.NoError(t, f.extend(f.subject, first, time.Second, 2))
	require.NoError(t, f.extend(f.subject, f.requireExtended(time.Hour, 2), time.Second, 2))
	require.NoError(t, f.extend(f.subject, f.requireExtended(time.Hour, 2), 3*time.Hour, 3))
	third := f.requireExtended(3*time.Hour, 3)
	require.Equal(t, first.Revision, third.Revision)

	for _, ttl := range []time.Duration{time.Second, 5 * time.Hour} {
		requireStale(t, f.extend(f.subject, first, ttl, 2))
		f.requireExtended(3*time.Hour, 3)
	}

	next := f.enter(f.rival)
	require.NoError(t, f.subject.store.Remove(f.ctx, first))
	require.ErrorIs(t, f.subject.store.Remove(f.ctx, third), driver.ErrGone)
	requireStale(t, f.extend(f.subject, third, time.Hour, 4))
	require.Equal(t, next.ID, f.only(f.queue).ID)
}

func testExtendRaces(t *testing.T, server Server) {
	f := newFixture(t, server)
	for _, ttl := range []time.Duration{time.Second, 2 * time.Hour} {
		f.queue.Name = fmt.Sprint("extend", ttl)
		f.interleave(func() {
			e := f.detach()
			var err error
			f.race(func() { err = f.extend(f.subject, e, ttl, 2) }, func() {
				require.NoError(t, f.extend(f.rival, f.only(f.queue), 5*time.Hour, 3))
			})
			if err != nil {
				requireStale(t, err)
			}
			f.requireExtended(5*time.Hour, 3)
		})

		f.queue.Name = fmt.Sprint("remove", ttl)
		f.interleave(func() {
			e := f.detach()
			var (
				err     error
				removed driver.Entry
			)
			f.race(func() { err = f.extend(f.subject, e, ttl, 2) }, func() {
				removed = f.only(f.queue)
				require.NoError(t, f.rival.store.Remove(f.ctx, removed))
			})
			if removed.Version == e.Version {
				requireStale(t, err)
			}
			require.Empty(t, f.list(f.queue))
		})
	}
}

func testReap(t *testing.T, server Server) {
	f := newFixture(t, server)
	waiting, owner := f.enterDetachable()
	unread := driver.Entry{Queue: waiting.Queue, ID: waiting.ID}
	requireKept := func(entries ...driver.Entry) {
		t.Helper()
		for _, e := range entries {
			for _, c := range []*client{f.subject, f.connect()} { // with and without what earlier calls have cached
				next, err := c.store.Reap(f.ctx, e)
				require.NoError(t, err)
				require.Positive(t, next)
				f.only(f.queue)
			}
		}
	}
	requireKept(waiting, unread)

	require.NoError(t, f.extend(owner, waiting, time.Hour, 1))
	require.NoError(t, owner.session.Close(f.ctx))
	requireKept(waiting, unread, f.only(f.queue))

	server.MakeOverdue(t, f.namespace, f.only(f.queue))
	overdue := f.only(f.queue)
	require.NoError(t, f.extend(f.rival, overdue, time.Hour, 2))
	requireKept(overdue)

	server.MakeOverdue(t, f.namespace, f.only(f.queue))
	for _, e := range []driver.Entry{unread, overdue} {
		_, err := f.connect().store.Reap(f.ctx, e) // an earlier reading of the server's clock could lag
		require.ErrorIs(t, err, driver.ErrGone)
		require.Empty(t, f.list(f.queue))
	}
}

func testReapRacesWithExtend(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		server.MakeOverdue(t, f.namespace, f.detach())
		e := f.only(f.queue)
		f.subject = f.connect() // an earlier reading of the server's clock could lag
		var err, extendErr error
		f.race(func() { _, err = f.subject.store.Reap(f.ctx, e) }, func() { extendErr = f.extend(f.rival, e, 2*time.Hour, 2) })
		if extendErr == nil {
			require.NotErrorIs(t, err, driver.ErrGone)
			f.requireExtended(2*time.Hour, 2)
			return
		}
		requireStale(t, extendErr)
		require.ErrorIs(t, err, driver.ErrGone)
		require.Empty(t, f.list(f.queue))
	})
}
