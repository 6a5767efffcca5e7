package drivertest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A place is the model's record of an entry.
type place struct {
	client *client
	own    driver.Entry
	ahead  *driver.Entry // what the driver last reported
}

// A queueModel has the entries that a queue must contain, in order.
type queueModel struct {
	*fixture
	places   []*place
	revision uint64 // of the latest entry
}

// testQueueModel uses a queue as contending locks do. The lengths select the drivers' paths for short and crowded queues.
func testQueueModel(t *testing.T, server Server) {
	m := &queueModel{fixture: newFixture(t, server)}
	clients, random := []*client{m.subject, m.rival, m.connect()}, rand.New(rand.NewPCG(1, 1))
	for _, length := range []int{2, 4, 12, 24, 2, 1} {
		for range 60 {
			switch n := len(m.places); {
			case n < length:
				m.add(clients[random.IntN(len(clients))])
			case random.IntN(2) == 0:
				m.remove(0, false)
			case random.IntN(4) == 0:
				m.update(random.IntN(n))
			default:
				m.remove(random.IntN(n), random.IntN(2) == 0)
			}
		}
		var want []driver.Entry
		for _, p := range m.places {
			want = append(want, p.own)
		}
		require.Equal(t, ids(want...), ids(m.list(m.queue)...))
	}
}

func (m *queueModel) add(c *client) {
	own, ahead, err := c.session.Enter(m.ctx, m.queue, []byte("{}"))
	require.NoError(m.t, err)
	require.Greater(m.t, own.Revision, m.revision)
	require.Equal(m.t, len(m.places) == 0, own.Alone)
	m.revision, m.places = own.Revision, append(m.places, &place{c, own, ahead})
	if ahead != nil && ahead.Revision == 0 { // only a hint
		m.places[len(m.places)-1].ahead, err = c.session.Ahead(m.ctx, own)
		require.NoError(m.t, err)
	}
	m.checkAhead(len(m.places) - 1)
}

func (m *queueModel) checkAhead(i int) {
	if i == 0 {
		require.Nil(m.t, m.places[i].ahead)
		return
	}
	require.NotNil(m.t, m.places[i].ahead, "entry %d counts as first", i)
	require.Equal(m.t, m.places[i-1].own.ID, m.places[i].ahead.ID)
}

// remove removes an entry, through its owner or as a break does, and wakes its successor.
func (m *queueModel) remove(i int, broken bool) {
	p := m.places[i]
	if broken {
		m.leave(m.rival, m.list(m.queue)[i])
		_, err := p.client.session.Ahead(m.ctx, p.own)
		require.ErrorIs(m.t, err, driver.ErrGone)
	} else {
		m.leave(p.client, p.own)
	}
	require.ErrorIs(m.t, p.client.session.Leave(m.ctx, p.own), driver.ErrGone)
	m.places = slices.Delete(m.places, i, i+1)
	if i == len(m.places) {
		return
	}
	next := m.places[i]
	var err error
	if i == 0 {
		next.ahead, err = next.client.session.Advance(m.ctx, next.own, *next.ahead)
	} else { // Advance may also wait for the other entries
		next.ahead, err = next.client.session.Ahead(m.ctx, next.own)
	}
	require.NoError(m.t, err)
	m.checkAhead(i)
}

func (m *queueModel) update(i int) {
	p := m.places[i]
	value := fmt.Appendf(nil, `{"replaces":%d}`, p.own.Version)
	updated, err := p.client.session.Update(m.ctx, p.own, value)
	require.NoError(m.t, err)
	require.Equal(m.t, p.own.Revision, updated.Revision)
	require.Greater(m.t, updated.Version, p.own.Version)
	stored := m.list(m.queue)[i]
	require.Equal(m.t, []any{value, updated.Version}, []any{stored.Value, stored.Version})
	p.own = updated
	if i+1 < len(m.places) {
		next := m.places[i+1]
		require.NoError(m.t, next.client.session.Await(m.ctx, *next.ahead))
	}
}

// contend makes the subject wait for the lock once, after which the drivers take their fast paths.
func (f *fixture) contend() {
	first := f.enter(f.rival)
	own, ahead, err := f.subject.session.Enter(f.ctx, f.queue, []byte("{}"))
	require.NoError(f.t, err)
	f.leave(f.rival, first)
	ahead, err = f.subject.session.Advance(f.ctx, own, *ahead)
	require.NoError(f.t, err)
	require.Nil(f.t, ahead)
	f.leave(f.subject, own)
}

// eachWait runs a scenario for each request of each way to find a predecessor. The queue has two of the rival's entries, of
// which the second has left by the time of Ahead and Advance. find returns the subject's entry and its predecessor.
func eachWait(t *testing.T, server Server, scenario func(f *fixture, first driver.Entry, find func() (driver.Entry, *driver.Entry, error))) {
	f := newFixture(t, server)
	for _, handoffs := range []int{0, 1, 2} {
		for _, method := range []string{"Enter", "Ahead", "Advance"} {
			f.queue.Name = fmt.Sprint(method, handoffs)
			f.interleave(func() {
				for range handoffs {
					f.contend()
				}
				s, first := f.subject.session, f.enter(f.rival)
				if method == "Enter" {
					scenario(f, first, func() (driver.Entry, *driver.Entry, error) { return s.Enter(f.ctx, f.queue, []byte("{}")) })
					return
				}
				second := f.enter(f.rival)
				own, ahead, err := s.Enter(f.ctx, f.queue, []byte("{}"))
				require.NoError(t, err)
				f.leave(f.rival, second)
				scenario(f, first, func() (_ driver.Entry, next *driver.Entry, err error) {
					if method == "Ahead" {
						next, err = s.Ahead(f.ctx, own)
					} else {
						next, err = s.Advance(f.ctx, own, *ahead)
					}
					return own, next, err
				})
			})
		}
	}
}

// testRemovedWaiter removes a waiter before its predecessor, so that it is never first.
func testRemovedWaiter(t *testing.T, server Server) {
	eachWait(t, server, func(f *fixture, first driver.Entry, find func() (driver.Entry, *driver.Entry, error)) {
		var (
			own     driver.Entry
			ahead   *driver.Entry
			err     error
			removed []driver.Entry
		)
		f.race(func() { own, ahead, err = find() }, func() {
			removed = f.list(f.queue)[1:]
			f.leave(f.rival, append(removed, first)...)
		})
		if err != nil {
			require.ErrorIs(t, err, driver.ErrGone, f.queue.Name)
		} else if slices.Contains(ids(removed...), own.ID) {
			require.NotNil(t, ahead, "%s: a removed entry counts as first", f.queue.Name)
		} else if len(removed) > 0 {
			require.True(t, own.Repeated, "%s: the entry replaces a removed one", f.queue.Name)
		}
	})
}

// testPredecessorLeaves lets the first entry leave, and adds one behind the subject's.
func testPredecessorLeaves(t *testing.T, server Server) {
	eachWait(t, server, func(f *fixture, first driver.Entry, find func() (driver.Entry, *driver.Entry, error)) {
		var (
			own   driver.Entry
			ahead *driver.Entry
			err   error
		)
		f.race(func() { own, ahead, err = find() }, func() {
			f.enter(f.rival)
			f.leave(f.rival, first)
		})
		require.NoError(t, err, f.queue.Name)
		switch entries := f.list(f.queue); {
		case entries[0].ID != own.ID:
			require.NotNil(t, ahead, "%s: the second entry counts as first", f.queue.Name)
			require.Equal(t, entries[0].ID, ahead.ID)
			require.Greater(t, own.Revision, entries[0].Revision)
		case ahead != nil:
			require.Equal(t, first.ID, ahead.ID)
			fallthrough
		default:
			require.Less(t, own.Revision, entries[1].Revision)
		}
	})
}

func testUpdateRacesWithBreak(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		own := f.enter(f.subject)
		_, err := f.subject.session.Update(f.ctx, own, []byte(`{"n":1}`)) // own is outdated now, as after a lost reply
		require.NoError(t, err)
		var removed driver.Entry
		f.race(func() { _, err = f.subject.session.Update(f.ctx, own, []byte(`{"n":2}`)) }, func() {
			removed = f.only(f.queue)
			f.leave(f.rival, removed)
		})
		if string(removed.Value) == `{"n":2}` {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, driver.ErrGone)
		}
		require.Empty(t, f.list(f.queue))
	})
}

func testVerify(t *testing.T, server Server) {
	f := newFixture(t, server)
	f.interleave(func() {
		s := f.subject.session
		own := []driver.Entry{f.enter(f.subject), f.enter(f.subject), f.enter(f.subject)}
		require.False(t, s.Watches(own[0]))
		listed := f.list(f.queue)
		f.leave(f.rival, listed[1])
		var (
			gone []bool
			err  error
		)
		f.race(func() { gone, err = s.Verify(f.ctx, own) }, func() { f.leave(f.rival, listed[2]) })
		require.NoError(t, err)
		require.False(t, gone[0])
		testwait.Eventually(t, "the watches to see the removals", func() bool { return !s.Watches(own[1]) && !s.Watches(own[2]) })
		testwait.Eventually(t, "Verify to report the removals", func() bool { // an earlier watch can lag
			gone, err = s.Verify(f.ctx, own)
			require.NoError(t, err)
			return slices.Equal(gone, []bool{false, true, true})
		})
	})
}
