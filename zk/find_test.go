package zk

import (
	"encoding/binary"
	"errors"
	"net"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestFinder(t *testing.T) {
	t.Parallel()
	runDetached(t, zkserver.Start(t, 1, "enforceQuota=true"), map[string]func(*detachFixture){
		"RoundTrips":        testDetachedRoundTrips,
		"Handoff":           testDetachedHandoff,
		"FindEntry":         testFindEntry,
		"StaleExtend":       testStaleExtendConflicts,
		"RemoveIdle":        testRemoveIdle,
		"RemoveIdleRaces":   testRemoveIdleRacesWithAttach,
		"RemoveWithoutRoom": testRemoveIdleWithoutMarker,
		"LostMessages":      testFinderLostMessages,
		"RepeatedWrites":    testRepeatedWritesDoNothing,
	})
}

func testDetachedRoundTrips(f *detachFixture) {
	s := f.connectSubject()
	own, _ := f.enterAs(s) // creates the presence node and the queue
	require.NoError(f.t, s.Leave(f.ctx, own))

	acquire := "sync+list create+list set"
	if f.subject.userConn != nil {
		acquire = "sync list create list exists set"
	}
	f.requireTrace(acquire, func() {
		entries, err := f.subject.List(f.ctx, driver.Scope{Space: jobQueue.Space, Name: jobQueue.Name, First: true})
		require.NoError(f.t, err)
		require.Empty(f.t, entries)
		own, _ = f.enterAs(s)
		require.NoError(f.t, f.subject.Extend(f.ctx, own, holdValue(time.Hour), time.Hour, 0))
	})
	f.requireTrace("sync+list get", func() {
		entries, err := f.subject.List(f.ctx, driver.Scope{Space: jobQueue.Space, Name: jobQueue.Name, First: true})
		require.NoError(f.t, err)
		require.Equal(f.t, []driver.Entry{f.listed()}, entries)
	})
	f.requireTrace("sync+get set", func() {
		require.NoError(f.t, f.subject.Extend(f.ctx, f.find(own), holdValue(time.Hour), time.Second, 0))
	})
	require.InDelta(f.t, time.Now().UnixMilli()+hourMillis, readExpiry(f.listed().Value).Until, float64(hourMillis/10))
	f.requireTrace("sync+get+list multi", func() { require.NoError(f.t, f.subject.RemoveIdle(f.ctx, keyOf(own))) })
	f.requireExists(own, false)
	require.Empty(f.t, s.zk.conn.budget.nodesOf(s))
}

func testDetachedHandoff(f *detachFixture) {
	s := f.connectSubject()
	for _, behind := range []int{0, 50} {
		holder := f.hold()
		own, ahead := f.enterAs(s)
		for range behind {
			f.enter()
		}
		advance := func() {
			var err error
			ahead, err = s.Advance(f.ctx, own, *ahead)
			require.NoError(f.t, err)
		}
		for range 2 {
			require.NoError(f.t, f.owner.store.Extend(f.ctx, f.listed(), holdValue(time.Hour), time.Hour, 0))
			f.requireTrace("get", advance)
			require.Equal(f.t, f.listed().Value, ahead.Value)
		}

		s.zk.watches.fireAll() // as after a reconnect, when the waiter's own node may be gone
		f.requireTrace("get list", advance)

		require.NoError(f.t, f.owner.store.RemoveIdle(f.ctx, keyOf(holder)))
		f.requireTrace("list set", func() {
			advance()
			require.Nil(f.t, ahead)
			require.NoError(f.t, f.subject.Extend(f.ctx, own, holdValue(time.Hour), time.Hour, 0))
		})
		require.NoError(f.t, f.subject.Remove(f.ctx, own))
		clear(s.zk.handoffs.acquired)
	}
}

func testFindEntry(f *detachFixture) {
	e := f.hold()
	found := f.find(e)
	found.Handle = nil
	require.Equal(f.t, e, found)

	createAll(f.t, f.admin, nil, f.dir()+"/other", f.dir()+"/other/"+e.ID)
	for _, id := range []string{"", "other", "other/" + e.ID, "\x00" + e.ID, "x" + e.ID, strings.Repeat("x", 2<<20) + e.ID} {
		_, err := f.subject.FindEntry(f.ctx, e.Queue, id, 0)
		require.ErrorIs(f.t, err, driver.ErrGone)
		require.ErrorIs(f.t, f.subject.RemoveIdle(f.ctx, driver.Entry{Queue: e.Queue, ID: id}), driver.ErrGone)
	}
	_, err := f.subject.FindEntry(f.ctx, lockQueue("missing"), e.ID, 0)
	require.ErrorIs(f.t, err, driver.ErrGone)
}

func testStaleExtendConflicts(f *detachFixture) {
	own := f.enter()
	found := f.find(own)
	require.NoError(f.t, f.subject.Extend(f.ctx, found, holdValue(time.Hour), time.Hour, 0))
	extended := f.listed()
	for _, stale := range []driver.Entry{own, found} {
		require.ErrorIs(f.t, f.subject.Extend(f.ctx, stale, holdValue(0), time.Second, 0), driver.ErrConflict)
	}
	require.Equal(f.t, extended, f.listed())

	require.NoError(f.t, f.subject.Remove(f.ctx, extended))
	require.ErrorIs(f.t, f.subject.Extend(f.ctx, found, holdValue(0), time.Second, 0), driver.ErrGone)

	updated, err := f.owner.Update(f.ctx, f.enter(), []byte(`{"n":1}`))
	require.NoError(f.t, err)
	require.NoError(f.t, f.subject.Extend(f.ctx, updated, holdValue(time.Hour), time.Hour, 0))
}

func testRemoveIdle(f *detachFixture) {
	e := f.hold()
	remove := func(revision, version uint64) error {
		return f.subject.RemoveIdle(f.ctx, driver.Entry{Queue: e.Queue, ID: e.ID, Revision: revision, Version: version})
	}
	require.ErrorIs(f.t, remove(e.Revision+1, 0), driver.ErrGone)
	require.ErrorIs(f.t, remove(e.Revision, e.Version-1), driver.ErrConflict)

	notice := enter(f.t, f.owner, inboxOf(e), nil)
	require.ErrorIs(f.t, remove(0, 0), driver.ErrConflict)
	require.NoError(f.t, f.owner.Leave(f.ctx, notice))

	presence := f.subject.presencePath(e.Session)
	_, err := f.admin.SetACL(path.Dir(presence), gozk.WorldACL(gozk.PermAll&^gozk.PermRead), anyVersion)
	require.NoError(f.t, err)
	require.ErrorIs(f.t, remove(0, 0), driver.ErrDenied)
	f.requireExists(e, true)

	require.NoError(f.t, errors.Join(f.admin.Delete(presence, anyVersion), f.admin.Delete(path.Dir(presence), anyVersion)))
	require.NoError(f.t, remove(e.Revision, e.Version))
	require.ErrorIs(f.t, remove(0, 0), driver.ErrGone)

	ordinary := enter(f.t, f.owner, jobQueue, nil)
	require.ErrorIs(f.t, f.subject.RemoveIdle(f.ctx, keyOf(ordinary)), driver.ErrConflict)
	f.requireExists(ordinary, true)
}

// removeIdleDuring runs RemoveIdle, and holds up its nth request while a rival acts.
func (f *detachFixture) removeIdleDuring(e driver.Entry, n int, rival func() error) (err error) {
	rivalErr := make(chan error, 1)
	require.True(f.t, f.atRequest(n, func() drivertest.Fault {
		rivalErr <- rival()
		return drivertest.Deliver
	}, func() { err = f.subject.RemoveIdle(f.ctx, keyOf(e)) }))
	require.NoError(f.t, <-rivalErr)
	return err
}

func (f *detachFixture) renew(e driver.Entry) error {
	e, err := f.owner.store.FindEntry(f.ctx, e.Queue, e.ID, 0)
	if err != nil {
		return err
	}
	return f.owner.store.Extend(f.ctx, e, holdValue(time.Hour), time.Hour, 0)
}

// testRemoveIdleRacesWithAttach attaches to a hold before each request of RemoveIdle, which makes the remaining ones late.
func testRemoveIdleRacesWithAttach(f *detachFixture) {
	e := f.hold()
	for n := 1; n <= 4; n++ {
		var notice driver.Entry
		err := f.removeIdleDuring(e, n, func() (err error) {
			notice, _, err = f.owner.Enter(f.ctx, inboxOf(e), nil)
			return errors.Join(err, f.renew(e))
		})
		require.ErrorIs(f.t, err, driver.ErrConflict, n)
		f.requireExists(e, true)
		require.NoError(f.t, f.owner.Leave(f.ctx, notice))
	}
}

func testRemoveIdleWithoutMarker(f *detachFixture) {
	e := f.hold()
	f.exceedQuota()
	require.ErrorIs(f.t, f.removeIdleDuring(e, 5, func() error { return f.renew(e) }), driver.ErrConflict)
	f.requireTrace("sync+get+list multi delete", func() { require.NoError(f.t, f.subject.RemoveIdle(f.ctx, keyOf(e))) })
	f.requireExists(e, false)
}

// testFinderLostMessages checks that a failed read is not mistaken for a missing entry, an empty queue or an empty inbox.
func testFinderLostMessages(f *detachFixture) {
	e := f.hold()
	enter(f.t, f.owner, inboxOf(e), nil)
	for _, call := range []func(){
		func() {
			entries, err := f.subject.List(f.ctx, driver.Scope{Space: jobQueue.Space, Name: jobQueue.Name, First: true})
			require.NoError(f.t, err)
			require.Len(f.t, entries, 1)
		},
		func() {
			found, err := f.subject.FindEntry(f.ctx, e.Queue, e.ID, 0)
			require.NotErrorIs(f.t, err, driver.ErrGone)
			require.True(f.t, err != nil || found.Version == e.Version)
		},
		func() {
			err := f.subject.RemoveIdle(f.ctx, keyOf(e))
			require.Error(f.t, err)
			require.NotErrorIs(f.t, err, driver.ErrGone)
		},
	} {
		for _, fault := range []drivertest.Fault{drivertest.LoseRequest, drivertest.LoseReply} {
			n := 1
			for ; f.atRequest(n, func() drivertest.Fault { return fault }, call); n++ {
				require.NoError(f.t, f.subject.probe(f.ctx)) // waits for the next connection
			}
			require.Greater(f.t, n, 2)
		}
	}
	f.requireExists(e, true)
}

// testRepeatedWritesDoNothing sends a copy of each write of a hold's life after every later step.
func testRepeatedWritesDoNothing(f *detachFixture) {
	var (
		mu     sync.Mutex
		writes [][]byte
	)
	f.hook.Store(new(func(request []byte) drivertest.Fault {
		mu.Lock()
		defer mu.Unlock()
		if op := opName(request); op == "set" || op == "multi" {
			writes = append(writes, slices.Clone(request))
		}
		return drivertest.Deliver
	}))
	connectRequest := make([]byte, 28)
	binary.BigEndian.PutUint32(connectRequest[12:], uint32(quiet.TTL.Milliseconds()))
	repeat := func(count int) {
		before := f.listed()
		conn, err := new(net.Dialer).DialContext(f.ctx, "tcp", f.admin.Server())
		require.NoError(f.t, err)
		defer conn.Close()
		mu.Lock()
		defer mu.Unlock()
		require.Len(f.t, writes, count)
		for _, request := range append([][]byte{connectRequest}, writes...) {
			_, err := conn.Write(packet(request))
			require.NoError(f.t, err)
			_, err = readPacketBody(conn)
			require.NoError(f.t, err)
		}
		require.Equal(f.t, before, f.listed())
	}
	own := f.enter()
	require.NoError(f.t, f.subject.Extend(f.ctx, own, holdValue(time.Second), time.Second, 0))
	repeat(1)
	require.NoError(f.t, f.subject.Extend(f.ctx, f.find(own), holdValue(time.Hour), time.Hour, 0))
	repeat(2)
	require.NoError(f.t, f.subject.RemoveIdle(f.ctx, keyOf(own)))
	f.hold()
	repeat(3)
}
