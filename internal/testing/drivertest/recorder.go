package drivertest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// newKey returns the queue and the empty record of a key that belongs to the current round.
func (f *fixture) newKey(n int) (q driver.Queue, record driver.Entry) {
	name := f.queue.Name + driver.PartSeparator
	return driver.Queue{Space: driver.SpaceOnce, Name: fmt.Sprint(name, n)},
		driver.Entry{Queue: driver.Queue{Space: driver.SpaceRecord, Name: fmt.Sprintf("%s%032x", name, n)}}
}

// combines reports whether the subject has to combine requests. A driver may decline for a client that the application provided.
func (f *fixture) combines() bool { return f.subject.session.Batches(f.queue) }

func (f *fixture) enterAndCheck(q driver.Queue, registers ...driver.Queue) (own driver.Entry, ahead *driver.Entry, empty []bool) {
	f.t.Helper()
	own, ahead, empty, err := f.subject.session.EnterAndCheck(f.ctx, q, []byte("{}"), registers)
	require.NoError(f.t, err)
	return own, ahead, empty
}

func testEnterAndCheck(t *testing.T, server Server) {
	f := newFixture(t, server)
	q, record := f.newKey(0)
	_, missing := f.newKey(1)
	f.leave(f.subject, f.enterAt(f.subject, q)) // creates the space
	f.swap(record, "result")

	own, ahead, empty := f.enterAndCheck(q, missing.Queue, record.Queue)
	require.Nil(t, ahead)
	require.Equal(t, f.only(q).Revision, own.Revision)
	if f.combines() || empty != nil {
		require.Equal(t, []bool{true, false}, empty)
	}

	second, ahead, empty := f.enterAndCheck(q, missing.Queue)
	require.Equal(t, ids(own, second), ids(f.list(q)...))
	require.NotNil(t, ahead)
	require.Nil(t, empty, "the holder may still write the register")
}

// testCheckRacesWithHolder checks that a new holder never overlooks what the last one has written.
func testCheckRacesWithHolder(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		q, record := f.newKey(0)
		holder := f.enterAt(f.rival, q)
		var empty []bool
		f.race(func() { _, _, empty = f.enterAndCheck(q, record.Queue) }, func() {
			f.swap(record, "result")
			f.leave(f.rival, holder)
		})
		require.NotContains(t, empty, true, f.queue.Name)
	})
}

func testCreateAndLeave(t *testing.T, server Server) {
	f := newFixture(t, server)
	for n, c := range []struct{ recorded, awaited bool }{{}, {}, {recorded: true}, {awaited: true}} {
		q, record := f.newKey(n)
		own, want := f.enterAt(f.subject, q), ""
		var waiters []driver.Entry
		if c.recorded {
			want = string(f.swap(record, "first").Value)
		}
		if c.awaited {
			waiters = append(waiters, f.enterAt(f.rival, q))
		}
		err := f.subject.session.CreateAndLeave(f.ctx, record.Queue, []byte("result"), own)
		if c.recorded || err != nil && (c.awaited || !f.combines()) {
			require.ErrorIs(t, err, batch.ErrDeclined)
			require.Equal(t, want, f.value(record))
			require.Equal(t, append(ids(own), ids(waiters...)...), ids(f.list(q)...))
			continue
		}
		require.NoError(t, err)
		require.Equal(t, "result", f.value(record))
		require.Equal(t, ids(waiters...), ids(f.list(q)...))
		f.swap(f.only(record.Queue), "replaced") // it is a register like any other
	}
}

// testFaultyEnterAndCheck checks that a failed read is not mistaken for an empty register.
func testFaultyEnterAndCheck(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		q, record := f.newKey(0)
		f.leave(f.subject, f.enterAt(f.subject, q))
		f.swap(record, "result")
		inject(func() {
			own, _, empty := f.enterAndCheck(q, record.Queue)
			require.NotContains(f.t, empty, true, f.queue.Name)
			require.Equal(f.t, ids(own), ids(f.list(q)...))
		})
	})
}

// testFaultyCreateAndLeave checks that both changes happen or neither, and that the result says which if it is definite.
func testFaultyCreateAndLeave(t *testing.T, server Server) {
	if !newFixture(t, server).combines() {
		return // it sends no request
	}
	eachFault(t, server, func(f *fixture, inject func(func())) {
		q, record := f.newKey(0)
		own := f.enterAt(f.subject, q)
		var err error
		inject(func() { err = f.subject.session.CreateAndLeave(f.ctx, record.Queue, []byte("result"), own) })
		recorded := f.value(record) != ""
		require.Equal(f.t, recorded, len(f.list(q)) == 0, f.queue.Name)
		if err == nil || errors.Is(err, batch.ErrDeclined) {
			require.Equal(f.t, err == nil, recorded, f.queue.Name)
		}
	})
}
