package zk

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detachFixture has a store under test, whose requests can be traced and altered, and another client that owns the entries.
type detachFixture struct {
	t     *testing.T
	ctx   context.Context
	root  string
	admin *gozk.Conn

	subject *store
	owner   *session
	hook    atomic.Pointer[func(request []byte) drivertest.Fault] // for the subject's requests, except pings

	mu      sync.Mutex
	traffic string
}

var opNames = map[uint32]string{
	1: "create", 2: "delete", 3: "exists", opGetData: "get", opSetData: "set", opSync: "sync", opGetChildren2: "list", 14: "multi",
}

func opName(request []byte) string { return opNames[binary.BigEndian.Uint32(request[4:])] }

// runDetached runs each test with a subject from Dial and one from Open.
func runDetached(t *testing.T, s *zkserver.Server, tests map[string]func(*detachFixture)) {
	for name, test := range tests {
		for _, kind := range []string{"Dial", "Open"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				f := &detachFixture{t: t, ctx: testCtx(t), root: rootFor(t), admin: connectTo(t, s)}
				f.owner = newSession(t, s, f.root, quiet.TTL)
				link := linkTo(t, startFaultProxy(t, s.Addrs()[0], func(request []byte) drivertest.Fault {
					if hook := f.hook.Load(); hook != nil && opName(request) != "" {
						return (*hook)(request)
					}
					return drivertest.Deliver
				}))
				observePackets(link, f.observe)
				if addrs := []string{link.Addr()}; kind == "Dial" {
					f.subject = newTestStore(t, addrs, Options{Root: f.root})
				} else {
					f.subject = openStore(t, connect(t, addrs, quiet.TTL), f.root)
				}
				require.NoError(t, f.subject.probe(f.ctx))
				test(f)
			})
		}
	}
}

func (f *detachFixture) observe(dir faultlink.Direction, first bool, body []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case first:
	case dir == faultlink.Requests && opName(body) != "":
		f.traffic += opName(body) + "+"
	case dir == faultlink.Replies && strings.HasSuffix(f.traffic, "+"):
		f.traffic = strings.TrimSuffix(f.traffic, "+") + " "
	}
}

// trace returns the subject's requests during a call. Spaces separate round trips, and "+" joins the requests of one.
func (f *detachFixture) trace(call func()) string {
	f.mu.Lock()
	f.traffic = ""
	f.mu.Unlock()
	call()
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.TrimSpace(f.traffic)
}

// requireTrace requires a call to send the given requests. Without a pipeline, each takes its own round trip.
func (f *detachFixture) requireTrace(want string, call func()) {
	f.t.Helper()
	if f.subject.userConn != nil {
		want = strings.ReplaceAll(want, "+", " ")
	}
	require.Equal(f.t, want, f.trace(call))
}

// atRequest runs call, and intercepts its nth request, counting from 1. It reports whether there was one.
func (f *detachFixture) atRequest(n int, intercept func() drivertest.Fault, call func()) bool {
	var requests atomic.Int64
	f.hook.Store(new(func([]byte) drivertest.Fault {
		if requests.Add(1) == int64(n) {
			return intercept()
		}
		return drivertest.Deliver
	}))
	defer f.hook.Store(nil)
	call()
	return requests.Load() >= int64(n)
}

func (f *detachFixture) dir() string                { return queueDir(f.root, jobQueue.Name) }
func (f *detachFixture) node(e driver.Entry) string { return f.dir() + "/" + e.ID }

func (f *detachFixture) enterAs(s *session) (driver.Entry, *driver.Entry) {
	own, ahead, err := s.EnterDetachable(f.ctx, jobQueue, []byte(`{"kind":"mutex"}`), driver.DetachableMark+"0123abcd")
	require.NoError(f.t, err)
	return own, ahead
}

func (f *detachFixture) enter() driver.Entry {
	own, _ := f.enterAs(f.owner)
	return own
}

// hold returns the entry of a new hold that lasts for an hour. The queue must be empty.
func (f *detachFixture) hold() driver.Entry {
	require.NoError(f.t, f.owner.store.Extend(f.ctx, f.enter(), holdValue(time.Hour), time.Hour, 0))
	return f.listed()
}

// listed returns the first entry of the queue.
func (f *detachFixture) listed() driver.Entry {
	f.t.Helper()
	entries, err := f.owner.store.List(f.ctx, driver.Scope{Space: jobQueue.Space, Name: jobQueue.Name, First: true})
	require.NoError(f.t, err)
	require.Len(f.t, entries, 1)
	return entries[0]
}

func (f *detachFixture) find(e driver.Entry) driver.Entry {
	f.t.Helper()
	found, err := f.subject.FindEntry(f.ctx, e.Queue, e.ID, 0)
	require.NoError(f.t, err)
	return found
}

func (f *detachFixture) requireExists(e driver.Entry, want bool) {
	f.t.Helper()
	exists, _, err := f.admin.Exists(f.node(e))
	require.NoError(f.t, err)
	require.Equal(f.t, want, exists)
}

func (f *detachFixture) connectSubject() *session {
	s, err := f.subject.Connect(f.ctx)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { require.NoError(f.t, s.Close(testCtx(f.t))) })
	return s.(*session)
}

// keyOf returns the part of an entry that a hold's key contains.
func keyOf(e driver.Entry) driver.Entry {
	return driver.Entry{Queue: e.Queue, ID: e.ID, Revision: e.Revision}
}

func inboxOf(e driver.Entry) driver.Queue {
	return driver.Queue{Space: driver.SpaceInbox, Name: e.Session}
}
