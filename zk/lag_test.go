package zk

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/slowdisk"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests compare real delays with the default TTL, so their bounds are in real time.
const (
	followerLag = 2500 * time.Millisecond
	halfTTL     = DefaultDialTTL * 3 / 8 // of the effective TTL
)

// A lagFixture is an ensemble whose followers can lag.
type lagFixture struct {
	*zkserver.Server
	sick, healthy, leader int
}

func newLagFixture(t *testing.T, settings ...string) *lagFixture {
	tier.RealTime(t)
	s := zkserver.StartLaggable(t, settings...)
	leader := s.Leader(t)
	f := &lagFixture{Server: s, sick: (leader + 1) % 3, healthy: (leader + 2) % 3, leader: leader}
	for i := range 3 { // a cold JVM is slow enough to lose its clients
		c, _ := f.client(t, Options{}, i)
		require.NoError(t, lock(t, c, "warm").Unlock(testCtx(t)))
		require.NoError(t, c.Close())
	}
	return f
}

// addrs returns the addresses of the given members. The default is all of them, starting with the sick one.
func (f *lagFixture) addrs(members ...int) (addrs []string) {
	if members == nil {
		members = []int{f.sick, f.healthy, f.leader}
	}
	for _, i := range members {
		addrs = append(addrs, f.Addrs()[i])
	}
	return addrs
}

// client returns a client that tries the members in order. It connects on its first use.
func (f *lagFixture) client(t *testing.T, opts Options, members ...int) (*recipes.Client, *store) {
	opts.Root = "/" + t.Name()
	o, err := opts.withDefaults(DefaultDialTTL)
	require.NoError(t, err)
	st := newStore(nil, f.addrs(members...), o)
	st.orderServers = slices.Clone
	c, err := recipes.NewClient(st, &o.Client)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return c, st
}

// lag delays the members until the test ends. Create the clients first, so that they are closed afterward.
func (f *lagFixture) lag(t *testing.T, d time.Duration, members ...int) (heal func()) {
	set := func(d time.Duration) {
		for _, i := range members {
			f.Lag(i, d)
		}
	}
	set(d)
	t.Cleanup(func() { set(0) })
	return func() { set(0) }
}

// connectToSick returns a user's connection that is on the sick member. go-zookeeper shuffles the servers.
func (f *lagFixture) connectToSick(t *testing.T, timeout time.Duration) *gozk.Conn {
	for {
		user := connect(t, f.addrs(), timeout)
		_, err := user.Sync("/")
		require.NoError(t, err)
		if user.Server() == f.addrs()[0] {
			return user
		}
	}
}

func sessionOf(t *testing.T, st *store) *zkSession {
	z, err := st.zkSession(testCtx(t), false)
	require.NoError(t, err)
	return z
}

// A watchProbe runs a watch of the lock space, or of one lock.
type watchProbe struct {
	lost, puts, snapshots atomic.Int64
	synced                atomic.Bool
}

func startWatchProbe(t *testing.T, st *store, name string) *watchProbe {
	p := &watchProbe{}
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		_ = st.Watch(t.Context(), driver.Scope{Space: driver.SpaceLock, Name: name, Prefix: name == ""}, func(e driver.Event) {
			switch e.Type {
			case driver.Lost:
				p.lost.Add(1)
				p.synced.Store(false)
			case driver.Synced:
				p.synced.Store(true)
				p.snapshots.Add(1)
			case driver.Put:
				p.puts.Add(1)
			default:
			}
		})
	})
	eventually(t, "the watch to start", p.synced.Load)
	return p
}

func TestLaggingServers(t *testing.T) {
	f := newLagFixture(t)
	t.Run("one follower", f.testClientsLeave)
	t.Run("swap", f.testMoveWaitsForSwap)
	t.Run("all", func(t *testing.T) {
		f.testClientsStay(t, time.Second, func() { f.lag(t, time.Second/2, f.sick, f.healthy) })
	})
	t.Run("no better server", f.testWatchesReportLoss)
}

// testClientsLeave has a client of each kind on the follower when that starts to lag.
func (f *lagFixture) testClientsLeave(t *testing.T) {
	opts := Options{TTL: soak.Or(16*time.Second, DefaultDialTTL)}
	holder, holding := f.client(t, opts)
	hold := lock(t, holder, "held")
	_, watching := f.client(t, opts)
	tree, node := startWatchProbe(t, watching, ""), startWatchProbe(t, watching, "new")
	fragile, staying := f.client(t, Options{TTL: DefaultDialTTL, DisconnectIsLoss: true})
	fragileHold := lock(t, fragile, "fragile")
	user := f.connectToSick(t, opts.TTL)
	opened, err := Open(testCtx(t), user, &Options{Root: "/" + t.Name(), TTL: opts.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, opened.Close()) })
	late, dialing := f.client(t, opts)
	sick := f.addrs()[0]
	onSick := func(st *store) bool { return sessionOf(t, st).conn.transport.Server() == sick }
	require.True(t, onSick(holding) && onSick(watching) && onSick(staying))

	f.lag(t, followerLag, f.sick)
	start := time.Now()
	lock(t, late, "new")
	require.Equal(t, sick, dialing.dialed.LaggardLast(f.addrs())[2], "a new client must not wait for its handshake to time out")
	startWatchProbe(t, dialing, "")
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		assert.False(c, onSick(holding), "holder")
		assert.False(c, onSick(watching), "observer")
		assert.NotEqual(c, sick, user.Server(), "user's connection")
		assert.True(c, tree.snapshots.Load() > 1, "side connection")
		assert.Positive(c, node.puts.Load())
	}, opts.TTL/2-time.Since(start), 10*time.Millisecond)
	require.Zero(t, tree.lost.Load(), "a move is no outage")
	require.NoError(t, hold.Unlock(testCtx(t)))
	require.NoError(t, fragileHold.Context().Err())
}

// testMoveWaitsForSwap checks that a move does not make the outcome of a write unknown, unless the write would time out.
func (f *lagFixture) testMoveWaitsForSwap(t *testing.T) {
	var swaps sync.WaitGroup
	start := make(chan struct{})
	for _, timeout := range []time.Duration{waitTimeout, 2 * time.Second} {
		_, st := f.client(t, Options{})
		old, err := st.Swap(testCtx(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: timeout.String()}}, []byte("1"))
		require.NoError(t, err)
		swaps.Go(func() {
			<-start
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			next, err := st.Swap(ctx, old, []byte("2"))
			if timeout < followerLag {
				assert.Error(t, err)
				assert.NoError(t, ctx.Err(), "the caller needs time to find out the outcome")
			} else if assert.NoError(t, err) {
				_, err = st.Swap(ctx, next, []byte("3"))
				assert.NoError(t, err)
				assert.NotEqual(t, f.addrs()[0], sessionOf(t, st).conn.transport.Server(), "the next write must wait for the move")
			}
		})
	}
	f.lag(t, followerLag, f.sick)
	close(start)
	swaps.Wait()
}

// testClientsStay keeps a client on each member busy for the given time, after slow has made all commits slow.
func (f *lagFixture) testClientsStay(t *testing.T, length time.Duration, slow func()) {
	var working sync.WaitGroup
	start := make(chan struct{})
	for first := range 3 {
		c, st := f.client(t, Options{}, first, (first+1)%3, (first+2)%3)
		hold, tree, z := lock(t, c, fmt.Sprint("held", first)), startWatchProbe(t, st, ""), sessionOf(t, st)
		dials := z.dials()
		working.Go(func() {
			<-start
			for begin, rounds := time.Now(), 0; time.Since(begin) < length || rounds < 5; rounds++ {
				assert.NoError(t, z.catchUp(t.Context(), committed))
			}
			assert.Equal(t, dials, z.dials(), "reconnects from server %d", first)
			assert.Zero(t, tree.lost.Load())
			assert.NoError(t, hold.Context().Err())
		})
	}
	slow()
	begin := time.Now()
	close(start)
	working.Wait()
	require.Greater(t, time.Since(begin), 2*time.Second, "the commits were not slow")
}

// testWatchesReportLoss lets a server lag so much that its watches are stale, while it still sends events.
func (f *lagFixture) testWatchesReportLoss(t *testing.T) {
	const ttl = 4 * time.Second
	writer, _ := f.client(t, Options{}, f.leader)
	_, dialed := f.client(t, Options{TTL: ttl}, f.sick)
	o, err := (&Options{Root: "/" + t.Name(), TTL: ttl}).withDefaults(0)
	require.NoError(t, err)
	opened := newStore(&conn{lib: connect(t, f.addrs(f.sick), DefaultDialTTL)}, nil, o)
	t.Cleanup(func() { assert.NoError(t, opened.Close()) })
	probes := []*watchProbe{startWatchProbe(t, dialed, ""), startWatchProbe(t, dialed, "busy"), startWatchProbe(t, opened, "")}
	var writing sync.WaitGroup
	t.Cleanup(writing.Wait)
	other := mutexOf(t, writer, "busy")
	writing.Go(func() {
		for retry.Sleep(t.Context(), 50*time.Millisecond) == nil {
			if hold, err := other.Lock(t.Context()); err == nil {
				_ = hold.Unlock(t.Context()) // it fails only when the test ends
			}
		}
	})

	heal, start := f.lag(t, 2*time.Second, f.sick), time.Now()
	eventually(t, "each watch to report the loss", func() bool {
		return !slices.ContainsFunc(probes, func(p *watchProbe) bool { return p.lost.Load() == 0 })
	})
	require.Less(t, time.Since(start), ttl/2)
	heal()
	eventually(t, "each watch to recover", func() bool {
		return !slices.ContainsFunc(probes, func(p *watchProbe) bool { return !p.synced.Load() })
	})
}

// slowDisk delays the flushes of the members until the test ends, and then checks that there were any.
func (f *lagFixture) slowDisk(t *testing.T, delay time.Duration, members ...int) {
	for _, i := range members {
		disk, err := slowdisk.Start(f.PID(i), delay)
		testserver.Check(t, err)
		t.Cleanup(func() {
			assert.Positive(t, disk.Delayed())
			assert.NoError(t, disk.Stop())
		})
	}
}

// starve lets a member run for 20 ms after each pause, until the test ends.
func (f *lagFixture) starve(t *testing.T, member int, pause time.Duration) {
	var starving sync.WaitGroup
	t.Cleanup(starving.Wait)
	f.Pause(t, member)
	starving.Go(func() {
		defer f.Resume(t, member)
		for retry.Sleep(t.Context(), pause) == nil {
			f.Resume(t, member)
			time.Sleep(20 * time.Millisecond)
			f.Pause(t, member)
		}
	})
}

func TestSickFollowerCostsNothing(t *testing.T) {
	soak.Only(t)
	lag := func(f *lagFixture, t *testing.T) { f.lag(t, followerLag, f.sick) }
	for name, c := range map[string]struct {
		fault    func(*lagFixture, *testing.T)
		settings []string
	}{
		"lag":                     {fault: lag},
		"lag with local sessions": {lag, []string{"localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"}},
		"stuck disk":              {fault: func(f *lagFixture, t *testing.T) { f.slowDisk(t, slowdisk.Stuck, f.sick) }},
		"slow disk":               {fault: func(f *lagFixture, t *testing.T) { f.slowDisk(t, time.Second, f.sick) }},
		"short of CPU":            {fault: func(f *lagFixture, t *testing.T) { f.starve(t, f.sick, 2*time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLagFixture(t, c.settings...)
			check := startRoles(t, f.Server, f.sick)
			c.fault(f, t)
			var slowest time.Duration
			for begin := time.Now(); time.Since(begin) < effectiveTTL(DefaultDialTTL); retry.Sleep(t.Context(), time.Second) {
				start := time.Now()
				late, _ := f.client(t, Options{})
				require.NoError(t, lock(t, late, "new").Unlock(t.Context()))
				require.NoError(t, late.Close())
				slowest = max(slowest, time.Since(start))
			}
			start := time.Now()
			check()
			t.Logf("the slowest new client took %v, and all roles finished in %v", slowest, time.Since(start))
			require.Less(t, slowest, followerLag)
			require.Less(t, time.Since(start), halfTTL)
		})
	}
}

// Round trips take up to 2.5 s here. If they took much longer, holders would have to reconnect; see confirmRenewal.
func TestClientsStayOnSlowEnsemble(t *testing.T) {
	soak.Only(t)
	for name, slow := range map[string]func(*lagFixture, *testing.T){
		"leader's links": func(f *lagFixture, t *testing.T) { f.lag(t, 800*time.Millisecond, f.sick, f.healthy) },
		"all disks":      func(f *lagFixture, t *testing.T) { f.slowDisk(t, 500*time.Millisecond, 0, 1, 2) },
		"leader's CPU":   func(f *lagFixture, t *testing.T) { f.starve(t, f.leader, time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newLagFixture(t)
			f.testClientsStay(t, DefaultDialTTL, func() { slow(f, t) })
		})
	}
}
