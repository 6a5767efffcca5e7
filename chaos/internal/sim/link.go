package sim

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// The faults of a link. Several can be active at once.
const (
	disconnect    = history.Disconnect // requests and streams fail
	stallRequests = "stall-requests"   // requests arrive when the fault ends, even if their callers have given up
	stallReplies  = "stall-replies"    // likewise for replies and notifications
	slow          = "slow"
	loseRequests  = "lose-requests"
	loseReplies   = "lose-replies"
	lateRequests  = "late-requests" // a call fails, and its request arrives after the retries
	lateReplies   = "late-replies"  // a request is applied at once, and later replies overtake its reply
	duplicates    = "duplicates"    // a call succeeds, and a copy of its request arrives later
	pause         = "pause"         // no call starts or returns, even if its context is done
)

var errReset = errors.New("connection reset")

// A link is the network between one process and the store. It is safe for concurrent use.
type link struct {
	run       *run
	oldSchema bool       // the process mirrors work queues on a database too
	clock     *wallClock // the process's clock, as its driver reads it

	mu      sync.Mutex
	rand    *rand.Rand
	active  map[string]int  // the number of injections of each fault
	changed chan struct{}   // closed and replaced when a fault begins or ends
	conn    context.Context // canceled while the link is disconnected
	hangUp  context.CancelFunc

	renewed chan struct{} // see signalRenewal
}

func newLink(r *run, seed uint64) *link {
	l := &link{run: r, rand: rand.New(rand.NewPCG(seed, 0)), active: map[string]int{}, changed: make(chan struct{}), renewed: make(chan struct{})}
	l.conn, l.hangUp = context.WithCancel(context.Background())
	return l
}

// inject begins a fault.
func (l *link) inject(fault string) (heal func()) {
	add := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.active[fault] += n
		if l.active[disconnect] > 0 {
			l.hangUp()
		} else if l.conn.Err() != nil {
			l.conn, l.hangUp = context.WithCancel(context.Background())
		}
		close(l.changed)
		l.changed = make(chan struct{})
	}
	add(1)
	return func() { add(-1) }
}

// hits reports whether a fault affects the caller's message. The faults that pick messages hit a third of them.
func (l *link) hits(fault string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	hit := l.active[fault] > 0
	switch fault {
	case loseRequests, loseReplies, lateRequests, lateReplies, duplicates:
		hit = hit && l.rand.IntN(3) == 0
	}
	if hit {
		l.run.log.fire(fault)
	}
	return hit
}

// decline is a fault that is always active: the server skips a call of a combined request.
const decline = "decline"

func (l *link) declines() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	hit := l.rand.IntN(8) == 0
	if hit {
		l.run.log.fire(decline)
	}
	return hit
}

// ran records that a process has run one of the store's paths; see Paths.
func (l *link) ran(path string) { l.run.log.fire(l.run.store.path(path)) }

func (l *link) state() (conn context.Context, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn, l.changed
}

// awaitEnd blocks until a fault is not active or ctx is done.
func (l *link) awaitEnd(ctx context.Context, fault string) {
	for _, changed := l.state(); ctx.Err() == nil && l.hits(fault); _, changed = l.state() {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// delay returns a random duration of at most d. Its scale varies by up to the given number of halvings.
func (l *link) delay(d time.Duration, halvings int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return upTo(l.rand, d>>l.rand.IntN(halvings+1))
}

// minLatency exceeds the nanoseconds that recorder.Now adds within one instant.
const minLatency = 50 * time.Microsecond

// travel waits while a message crosses the link in the direction that stall blocks. It reports whether the connection lasted.
func (l *link) travel(conn context.Context, stall string) bool {
	time.Sleep(minLatency + l.delay(l.run.latency, 0)) // even without a connection, so that no retry loop can spin
	if l.hits(slow) {
		retry.Sleep(conn, l.delay(l.run.ttl/8, 0))
	}
	l.awaitEnd(conn, stall)
	return !l.hits(disconnect) && conn.Err() == nil
}

// send implements txtest.Interceptor. A request that has been sent arrives regardless of ctx.
func (l *link) send(ctx context.Context, op string, write bool, request func(context.Context) (any, error)) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	l.awaitEnd(context.Background(), pause)
	var reply any
	var err error
	replied := make(chan struct{})
	l.run.background.Go(func() {
		defer close(replied)
		reply, err = l.roundTrip(op, write, request)
	})
	select {
	case <-replied:
	case <-ctx.Done():
	}
	l.awaitEnd(context.Background(), pause)
	select {
	case <-replied: // after a pause, the reply can be arbitrarily old
		return reply, err
	default:
		return nil, ctx.Err()
	}
}

func (l *link) roundTrip(op string, write bool, request func(context.Context) (any, error)) (any, error) {
	deliverLate := func() {
		l.run.background.Go(func() {
			time.Sleep(l.delay(l.run.maxTTL(), 8))
			_, _ = request(context.Background()) // no caller is waiting
		})
	}
	conn, _ := l.state()
	switch {
	case !l.travel(conn, stallRequests), l.hits(loseRequests):
		return nil, errReset
	case write && l.hits(lateRequests):
		deliverLate()
		return nil, errReset
	}
	reply, err := request(context.Background())
	// Drivers never resend a Swap that may have been applied, and only some of them reject a prompt copy of a creation.
	if write && op != "Swap" && op != "SwapBatch" && op != "CreateItems" && op != "SwapItems" && l.hits(duplicates) {
		deliverLate()
	}
	if op == "Renew" && err == nil {
		l.signalRenewal()
	}
	if l.hits(lateReplies) {
		retry.Sleep(conn, l.delay(l.run.ttl, 4))
	}
	if !l.travel(conn, stallReplies) || l.hits(loseReplies) {
		return nil, errReset
	}
	return reply, err
}

// signalRenewal wakes a fault that waits for the store to apply a renewal. The reply has not left yet.
func (l *link) signalRenewal() {
	select {
	case l.renewed <- struct{}{}:
	default:
	}
}

// stream calls serve with a context that a disconnect also cancels, and then returns errReset. serve must call receive before
// it passes a message on, and drop the message if the result is false.
func (l *link) stream(ctx context.Context, serve func(ctx context.Context, receive func() bool) error) error {
	conn, _ := l.state()
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(conn, cancel)()
	var received time.Time
	receive := func() bool {
		if !time.Now().Equal(received) { // the messages of a burst travel together
			l.travel(streamCtx, stallReplies)
			l.awaitEnd(context.Background(), pause)
			received = time.Now()
		}
		return streamCtx.Err() == nil
	}
	if l.travel(streamCtx, stallRequests) {
		if err := serve(streamCtx, receive); streamCtx.Err() == nil {
			return err
		}
	}
	return cmp.Or(ctx.Err(), errReset)
}

// reconnecting repeats a call for as long as it returns errReset.
func reconnecting(ctx context.Context, call func() error) error {
	for backoff := (retry.Backoff{Max: 200 * time.Millisecond}); ; {
		if err := call(); !errors.Is(err, errReset) {
			return err
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}
