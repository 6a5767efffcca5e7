package worker

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A Loop describes a workload that a worker repeats.
type Loop struct {
	Kind  string // one of the kinds in package history
	Name  string // the object's name
	Times int    // the number of goroutines, which share the object; the default is 1
	// Apart gives each goroutine its own object, and so its own queue entry, as separate processes would have.
	Apart bool
	// Retain is how long the process retains a mutex after unlocking it. See [recipes.MutexOptions].
	Retain time.Duration
	// Pause is the longest pause between iterations. The default is 60 ms.
	Pause time.Duration
	// Steady makes a mutex's holder or an election's leader keep it until the worker stops, while the others wait.
	Steady bool
	// Yield makes the loop rest periodically, at the same time in all processes, so that the other kind of client gets
	// the lock. Lease clients and queue clients rest at different times.
	Yield bool
	// Redial opens a new client for each hold of a mutex or action of an operator, as short commands do.
	Redial bool

	// The remaining fields apply to the kind [history.Combined].
	Partner string        // the other lock in a Multi or a Pool
	Leases  bool          // also acquire the lock with a lease client
	Linger  time.Duration // the maximum duration of a long hold
	// Pipelines makes most holds detached, and more of their calls interrupted, abandoned or attached.
	Pipelines bool
	Seed      uint64 // for the choices on which all processes agree
}

// RecordsGrants reports whether the loop's progress shows in the history.
func (l Loop) RecordsGrants() bool { return l.Kind != history.Freezer && l.Kind != history.Nested }

// DefaultLoops returns each worker's default workloads. Two goroutines share the "hot" mutex, to exercise handoffs
// within a process. The "kept" mutex is retained until another process wants it. The "crowded" mutex has enough waiters
// for holders on etcd to notify their successors.
func DefaultLoops() []Loop {
	return []Loop{
		{Kind: history.Mutex, Name: "hot", Times: 2},
		{Kind: history.Mutex, Name: "cool"},
		{Kind: history.Mutex, Name: "kept", Retain: 200 * time.Millisecond},
		{Kind: history.Mutex, Name: "crowded", Times: 3, Apart: true},
		{Kind: history.Writer, Name: "rw", Times: 2},
		{Kind: history.Semaphore, Name: "sem"},
		{Kind: history.Election, Name: "lead"},
		{Kind: history.Queue, Name: "work", Times: 3},
		{Kind: history.Limiter, Name: "leased"},
		{Kind: history.Limiter, Name: ExactLimiter},
		{Kind: history.Counter, Name: "visits"},
		{Kind: history.Once, Name: "pay"},
		{Kind: history.Once, Name: history.AgedOnce},
		{Kind: history.Shard, Name: "shards"},
		{Kind: history.Group, Name: "team"},
		{Kind: history.Round, Name: "rounds"},
		{Kind: history.Seized, Name: "seized"},
		{Kind: history.Operator, Name: "seized"},
		{Kind: history.Barrier, Name: "gate"},
		{Kind: history.BarrierWait, Name: "gate"},
		{Kind: history.Latch, Name: "ready"},
		{Kind: history.LatchWait, Name: "ready"},
		{Kind: history.Job, Name: "nightly"},
		{Kind: history.Freezer, Name: history.FrozenPrefix},
		{Kind: history.Mutex, Name: history.FrozenPrefix + "kept", Times: 2, Retain: 200 * time.Millisecond, Pause: 600 * time.Millisecond},
		{Kind: history.Semaphore, Name: history.FrozenPrefix + "sem", Pause: 600 * time.Millisecond},
		{Kind: history.Nested, Name: "nested/", Times: 2},
		BatchLoop(),
		{Kind: history.Limiter, Name: TrialLimiter},
		{Kind: history.Election, Name: CheckedElection},
	}
}

// A loop is one goroutine of a worker.
type loop struct {
	*Process
	name       string
	rand       *rand.Rand
	maxPause   time.Duration // see Loop.Pause
	steady     bool          // see Loop.Steady
	yield      bool          // see Loop.Yield
	lease      bool          // the loop's kind is history.Lease
	giveUpAt   time.Time     // when the current operation's context expires
	via        string        // the Via of the current operation
	itemsAhead int           // the number of items to acknowledge before the next put
}

func newLoop(p *Process, l Loop, i int) *loop {
	name := LoopName(l, i)
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(name)) // never fails
	return &loop{Process: p, name: name, steady: l.Steady, yield: l.Yield, lease: l.Kind == history.Lease, maxPause: cmp.Or(l.Pause, 60*time.Millisecond), rand: rand.New(rand.NewPCG(p.config.Seed, hash.Sum64()))}
}

// LoopName returns the name of a loop's i-th goroutine, as it appears in the history.
func LoopName(l Loop, i int) string { return fmt.Sprintf("%s/%s/%d", l.Kind, l.Name, i) }

// A loop that yields rests for yieldTime in each yieldPeriod.
const yieldTime, yieldPeriod = 3 * time.Second, 9 * time.Second

// restTime returns how much longer the loop must rest. The result is not positive if it may run.
func (l *loop) restTime() time.Duration {
	switch {
	case !l.yield:
		return 0
	case l.lease:
		return yieldTime - (l.log.Now()+yieldPeriod/2)%yieldPeriod
	}
	return yieldTime - l.log.Now()%yieldPeriod
}

// An action is one iteration of a loop.
type action func(ctx context.Context, l *loop)

func (l *loop) run(ctx context.Context, act action) {
	for ctx.Err() == nil {
		l.pause(ctx, 5*time.Millisecond, l.maxPause)
		if rest := l.restTime(); rest > 0 {
			l.pause(ctx, rest, rest+l.maxPause)
		}
		if ctx.Err() == nil && !l.rests(l.name) {
			l.recordSession()
			act(ctx, l)
		}
	}
}

// pause sleeps for a random time between minDelay and maxDelay, or until ctx is canceled.
func (l *loop) pause(ctx context.Context, minDelay, maxDelay time.Duration) {
	retry.Sleep(ctx, minDelay+time.Duration(l.rand.Int64N(int64(maxDelay-minDelay))))
}

// oneIn returns true with probability 1/n.
func (l *loop) oneIn(n int) bool { return l.rand.IntN(n) == 0 }

// recordSession records the client's session ID if it has changed.
func (l *loop) recordSession() {
	id := l.client.SessionID()
	l.mu.Lock()
	defer l.mu.Unlock()
	if id != "" && id != l.session {
		l.session = id
		l.log.Add(history.Event{Type: history.Session, ID: id})
	}
}
