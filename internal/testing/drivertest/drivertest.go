// Package drivertest tests the write paths of a session driver directly against the contract in package driver. The recipes
// check many conditions again, so their conformance suite can pass although a guard in the driver is broken.
//
// The tests compare the driver with a model, let a rival act before each request of a call, and lose each request and reply.
package drivertest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Server is a running backend. Its stores must implement [driver.Detacher], [driver.Reaper], [driver.Clock] and
// [driver.BatchDeleter], and their sessions [driver.Advancer], [driver.Claimer], [driver.Verifier], [driver.DetachableEnterer],
// [batch.Session] and [batch.Recorder].
type Server interface {
	// OpenStore returns a store in a namespace, and closes it when the test ends. The store's connection calls before ahead of
	// each request, except heartbeats, and injects the fault that it returns.
	OpenStore(t *testing.T, namespace string, before func() Fault) driver.Store
	// Remaining returns how long the store keeps an extended entry.
	Remaining(t *testing.T, namespace string, e driver.Entry) time.Duration
	// MakeOverdue changes an extended entry so that it has expired, but does not remove it.
	MakeOverdue(t *testing.T, namespace string, e driver.Entry)
}

// Run runs the tests in parallel.
func Run(t *testing.T, server Server) {
	for name, test := range map[string]func(*testing.T, Server){
		"QueueModel":           testQueueModel,
		"RemovedWaiter":        testRemovedWaiter,
		"PredecessorLeaves":    testPredecessorLeaves,
		"UpdateRacesWithBreak": testUpdateRacesWithBreak,
		"Verify":               testVerify,
		"RegisterModel":        testRegisterModel,
		"OneWriterWins":        testOneWriterWins,
		"Claim":                testClaim,
		"OneClaimWins":         testOneClaimWins,
		"Extend":               testExtend,
		"ExtendRaces":          testExtendRaces,
		"Reap":                 testReap,
		"ReapRacesWithExtend":  testReapRacesWithExtend,
		"DetachableToken":      testDetachableToken,
		"Clock":                testClock,
		"Close":                testClose,
		"FaultyEnter":          testFaultyEnter,
		"RemovedBeforeReply":   testRemovedBeforeReply,
		"EnterBatch":           testEnterBatch,
		"EnterBatchRaces":      testEnterBatchRaces,
		"LeaveBatch":           testLeaveBatch,
		"FaultyEnterBatch":     testFaultyEnterBatch,
		"FaultyLeaveBatch":     testFaultyLeaveBatch,
		"EnterAndCheck":        testEnterAndCheck,
		"CheckRacesWithHolder": testCheckRacesWithHolder,
		"CreateAndLeave":       testCreateAndLeave,
		"FaultyEnterAndCheck":  testFaultyEnterAndCheck,
		"FaultyCreateAndLeave": testFaultyCreateAndLeave,
		"FaultyWait":           testFaultyWait,
		"FaultyClaim":          testFaultyClaim,
		"FaultyReap":           testFaultyReap,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, server)
		})
	}
}

var namespaces atomic.Int64

// A fixture is one namespace, with a client under test and a rival.
type fixture struct {
	t         *testing.T
	ctx       context.Context
	server    Server
	namespace string

	subject, rival *client
	queue          driver.Queue // each round of a race has its own
	round          int
	raced          bool
}

// A client is a store and its session.
type client struct {
	store   store
	session session
	hook    atomic.Pointer[func() Fault]
}

type store interface {
	driver.Store
	driver.Detacher
	driver.Reaper
	driver.Clock
	driver.BatchDeleter
}

type session interface {
	driver.Session
	driver.Advancer
	driver.Claimer
	driver.Verifier
	driver.DetachableEnterer
	batch.Session
	batch.Recorder
}

func newFixture(t *testing.T, server Server) *fixture {
	f := &fixture{t: t, ctx: testwait.Context(t), server: server, namespace: fmt.Sprint("contract", namespaces.Add(1))}
	f.subject, f.rival = f.connect(), f.connect()
	f.queue = driver.Queue{Space: driver.SpaceLock, Name: "job"}
	return f
}

func (f *fixture) connect() *client {
	c := &client{}
	c.store = f.server.OpenStore(f.t, f.namespace, func() Fault {
		if hook := c.hook.Load(); hook != nil {
			return (*hook)()
		}
		return Deliver
	}).(store)
	s, err := c.store.Connect(f.ctx)
	require.NoError(f.t, err)
	c.session = s.(session)
	f.t.Cleanup(func() { require.NoError(f.t, s.Close(testwait.Context(f.t))) })
	return c
}

// interleave repeats a scenario that calls race once, with the rival one request later each time.
func (f *fixture) interleave(scenario func()) {
	name := f.queue.Name
	for f.round, f.raced = 0, true; f.raced; f.round++ {
		f.queue.Name = fmt.Sprint(name, "-", f.round)
		scenario()
	}
}

// race runs a call of the subject, and holds up its nth request in round n while the rival acts. In round 0, the rival acts
// before the call. If the call sends fewer than n requests, the rival acts afterward.
func (f *fixture) race(call, rival func()) {
	if f.round == 0 {
		rival()
		call()
		return
	}
	var requests atomic.Int64
	reached, resume, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	defer close(resume) // also if the rival fails the test
	round := int64(f.round)
	hook := func() Fault {
		if requests.Add(1) == round {
			close(reached)
			<-resume
		}
		return Deliver
	}
	f.subject.hook.Store(&hook)
	defer f.subject.hook.Store(nil)
	go func() {
		defer close(done)
		call()
	}()
	select {
	case <-reached:
		rival()
		resume <- struct{}{}
		<-done
	case <-done:
		f.raced = false
		rival()
	}
}

func (f *fixture) enter(c *client) driver.Entry {
	f.t.Helper()
	return f.enterAt(c, f.queue)
}

func (f *fixture) enterAt(c *client, q driver.Queue) driver.Entry {
	f.t.Helper()
	own, _, err := c.session.Enter(f.ctx, q, []byte("{}"))
	require.NoError(f.t, err)
	return own
}

func (f *fixture) leave(c *client, entries ...driver.Entry) {
	f.t.Helper()
	for _, e := range entries {
		require.NoError(f.t, c.session.Leave(f.ctx, e))
	}
}

// list returns the entries of a queue or register, as the rival reads them.
func (f *fixture) list(q driver.Queue) []driver.Entry {
	f.t.Helper()
	entries, err := f.rival.store.List(f.ctx, driver.Scope{Space: q.Space, Name: q.Name})
	require.NoError(f.t, err)
	return entries
}

// only returns the single entry of a queue or register.
func (f *fixture) only(q driver.Queue) driver.Entry {
	f.t.Helper()
	entries := f.list(q)
	require.Len(f.t, entries, 1)
	return entries[0]
}

func ids(entries ...driver.Entry) []string {
	list := []string{}
	for _, e := range entries {
		list = append(list, e.ID)
	}
	return list
}
