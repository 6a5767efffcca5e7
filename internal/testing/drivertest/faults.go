package drivertest

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Fault is what a connection does with one request.
type Fault int

// The faults. After a loss, the client learns that its connection has failed.
const (
	Deliver Fault = iota
	LoseRequest
	LoseReply
)

// eachFault repeats a scenario that calls inject once, for each fault and each request of the injected call.
func eachFault(t *testing.T, server Server, scenario func(f *fixture, inject func(call func()))) {
	for name, fault := range map[string]Fault{"LoseRequest": LoseRequest, "LoseReply": LoseReply} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, server)
			f.interleave(func() { scenario(f, func(call func()) { f.inject(fault, call) }) })
			require.Greater(t, f.round, 1, "no fault fired")
		})
	}
}

// inject runs a call of the subject, and applies the fault to its request n+1 in round n.
func (f *fixture) inject(fault Fault, call func()) {
	var requests atomic.Int64
	target := int64(f.round + 1)
	hook := func() Fault {
		if requests.Add(1) == target {
			return fault
		}
		return Deliver
	}
	f.subject.hook.Store(&hook)
	defer f.subject.hook.Store(nil)
	call()
	f.raced = requests.Load() >= target
}

// testFaultyEnter checks that Enter adds exactly one entry, and neither adopts nor overlooks another one.
func testFaultyEnter(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		first := f.enter(f.subject)
		inject(func() {
			own, ahead, err := f.subject.session.EnterDetachable(f.ctx, f.queue, []byte("{}"), detachableMark)
			require.NoError(f.t, err)
			require.NotNil(f.t, ahead, f.queue.Name)
			require.Equal(f.t, ids(first, own), ids(f.list(f.queue)...))
		})
	})
}

// testRemovedBeforeReply loses the reply to Enter, and removes the entry before the client's next request.
func testRemovedBeforeReply(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.leave(f.subject, f.enter(f.subject)) // the next entry needs only one write
	f.enter(f.rival)
	var requests atomic.Int64
	var removal sync.Once
	hook := func() Fault {
		if requests.Add(1) == 1 {
			return LoseReply
		}
		removal.Do(func() {
			testwait.Eventually(t, "the entry", func() bool { return len(f.list(f.queue)) == 2 })
			f.leave(f.rival, f.list(f.queue)[1])
		})
		return Deliver
	}
	f.subject.hook.Store(&hook)
	if own, _, err := f.subject.session.Enter(f.ctx, f.queue, []byte("{}")); !errors.Is(err, driver.ErrGone) {
		require.NoError(t, err)
		require.True(t, own.Repeated)
	}
	f.subject.hook.Store(nil)
	require.False(t, f.enter(f.subject).Repeated)
}

// testFaultyWait checks that a failed read is not mistaken for a missing entry.
func testFaultyWait(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		f.contend()
		holder := f.enter(f.rival)
		inject(func() {
			own, ahead, err := f.subject.session.Enter(f.ctx, f.queue, []byte("{}"))
			require.NoError(f.t, err)
			require.NotNil(f.t, ahead, f.queue.Name)
			_, err = f.rival.session.Update(f.ctx, holder, []byte(`{"n":1}`)) // ends the wait
			require.NoError(f.t, err)
			for _, check := range []func() (*driver.Entry, error){
				func() (*driver.Entry, error) { return f.subject.session.Advance(f.ctx, own, *ahead) },
				func() (*driver.Entry, error) { return f.subject.session.Ahead(f.ctx, own) },
			} {
				next, err := check()
				require.NotErrorIs(f.t, err, driver.ErrGone, f.queue.Name)
				require.True(f.t, err != nil || next != nil, "%s: first in line behind a holder", f.queue.Name)
			}
		})
	})
}

// testFaultyClaim checks that Claim reports what happened.
func testFaultyClaim(t *testing.T, server Server) {
	eachFault(t, server, func(f *fixture, inject func(func())) {
		item, claims := f.newItem()
		var (
			own driver.Entry
			err error
		)
		inject(func() { own, _, err = f.subject.session.Claim(f.ctx, claims, []byte("{}"), item, []byte("claimed")) })
		if errors.Is(err, driver.ErrOccupied) {
			require.Empty(f.t, f.list(claims))
			require.Equal(f.t, "new", f.value(item))
			return
		}
		require.NoError(f.t, err)
		require.Equal(f.t, f.only(claims).Revision, own.Revision)
		require.Equal(f.t, "claimed", f.value(item))
	})
}

// testFaultyReap checks that a failed request is not mistaken for an expiry or an ended session.
func testFaultyReap(t *testing.T, server Server) {
	for _, extended := range []bool{false, true} {
		t.Run(fmt.Sprint("extended=", extended), func(t *testing.T) {
			t.Parallel()
			eachFault(t, server, func(f *fixture, inject func(func())) {
				var e driver.Entry
				if extended {
					e = f.detach()
				} else {
					e, _ = f.enterDetachable()
				}
				f.subject = f.connect() // has nothing cached
				inject(func() {
					_, err := f.subject.store.Reap(f.ctx, driver.Entry{Queue: e.Queue, ID: e.ID})
					require.NotErrorIs(f.t, err, driver.ErrGone, f.queue.Name)
				})
				f.only(f.queue)
			})
		})
	}
}
