package txstore

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// pollPerEntry is the polling interval of a waiter whose predecessor is first in a moving queue. It grows with each
	// further entry ahead.
	pollPerEntry = 2 * time.Millisecond
	// maxPace limits the time per hold that a waiter assumes, because the next holds may be shorter.
	maxPace = 20 * time.Millisecond
	// hintedRecheck is when a waiter that receives hints first probes its entry. It covers a hint that arrived before the
	// waiter subscribed and that the hub no longer remembers.
	hintedRecheck = 100 * time.Millisecond
	// expirySlack is added to the time until a session expires, so that the next poll finds it expired.
	expirySlack = 5 * time.Millisecond
	// reapInterval is the polling interval while an expired session cannot be removed.
	reapInterval = 250 * time.Millisecond
)

// A prober implements Await. One goroutine probes the entries of all waiters together, and runs while there are any.
type prober struct {
	store   *Store
	changed <-chan struct{} // a waiter may be due earlier, or the last one has left
	signal  func()

	mu      sync.Mutex // may be acquired while holding hub.mu
	waiters map[*waiter]struct{}
	running bool
	pace    time.Duration // a moving average of the time in which a waiter has advanced by one entry
}

// A waiter is one call of Await.
type waiter struct {
	key     Key
	version uint64
	topic   string
	result  chan error // buffered

	// Guarded by prober.mu.
	due      time.Time     // of the next probe
	slack    time.Duration // how much earlier the next probe may be
	recheck  bool          // hints were missed during the current probe
	ahead    int           // as of the last probe
	advanced time.Time     // when ahead last changed
}

func newProber(s *Store) *prober {
	p := &prober{store: s, waiters: map[*waiter]struct{}{}}
	p.changed, p.signal = signal()
	return p
}

func (w *waiter) finish(err error) {
	select {
	case w.result <- err:
	default:
	}
}

func (p *prober) await(ctx context.Context, other driver.Entry) error {
	now := time.Now()
	w := &waiter{key: keyOf(other), version: other.Version, topic: Topic(other.Queue.Name), result: make(chan error, 1), advanced: now}
	sub := &subscriber{topic: w.topic, id: other.ID, changed: func() { w.finish(nil) }, missed: func() { p.recheck(w) }}
	first := pollPerEntry / 2
	if p.store.hub.subscribe(sub) && alwaysHinted(other.Queue.Space) {
		first = hintedRecheck
	}
	defer p.store.hub.unsubscribe(sub)
	if !p.add(w, now.Add(first)) {
		return driver.ErrClosed
	}
	defer p.remove(w)
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-p.store.tasks.Context().Done():
		return driver.ErrClosed
	}
}

func alwaysHinted(space string) bool { return hinted(space) && !throttled(space) }

// add adds a waiter, and starts the goroutine if necessary. It returns false if the store is closed.
func (p *prober) add(w *waiter, due time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running && !p.store.tasks.Go(p.run) {
		return false
	}
	if !w.recheck {
		w.due = due
	}
	p.running, p.waiters[w] = true, struct{}{}
	p.signal()
	return true
}

func (p *prober) remove(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiters, w)
}

func (p *prober) recheck(w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.due, w.recheck = time.Time{}, true
	p.signal()
}

func (p *prober) run() {
	ctx := p.store.tasks.Context()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		batch, wait, running := p.nextBatch()
		switch {
		case !running:
			return
		case len(batch) > 0:
			p.probe(ctx, batch)
			continue
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-p.changed:
		case <-ctx.Done():
		}
	}
}

// nextBatch returns the waiters to probe now, or else the time until the next one is due. Waiters that are almost due
// join a batch, so that their probes stay together.
func (p *prober) nextBatch() (batch []*waiter, wait time.Duration, running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = len(p.waiters) > 0
	if !p.running {
		return nil, 0, false
	}
	now, wait := time.Now(), keepalive
	for w := range p.waiters {
		if left := w.due.Sub(now); left > 0 {
			wait = min(wait, left)
		} else if len(batch) < MaxKeys {
			batch = append(batch, w)
		}
	}
	if len(batch) == 0 {
		return nil, wait, true
	}
	for w := range p.waiters {
		if left := w.due.Sub(now); left > 0 && left < w.slack && len(batch) < MaxKeys {
			batch = append(batch, w)
		}
	}
	for _, w := range batch {
		w.recheck = false
	}
	return batch, 0, true
}

// probe finishes the waiters whose entries have changed, and schedules the others.
func (p *prober) probe(ctx context.Context, batch []*waiter) {
	s := p.store
	keys, withHints := make([]Key, len(batch)), make([]bool, len(batch))
	for i, w := range batch {
		keys[i], withHints[i] = w.key, alwaysHinted(w.key.Queue.Space) && s.hub.isLive(w.topic)
	}
	var states []State
	var expiries Expiries
	request := func(ctx context.Context) (err error) {
		states, expiries, err = s.ops.Probe(ctx, keys)
		return err
	}
	err := s.resend(ctx, request)
	if err == nil && len(expiries.Expired) > 0 && s.reap(ctx, expiries.Expired) == nil {
		err = s.resend(ctx, request)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for i, w := range batch {
		if err != nil || states[i].Version != w.version {
			w.finish(err)
			delete(p.waiters, w)
			continue
		}
		if states[i].Ahead != w.ahead {
			if passed := w.ahead - states[i].Ahead; passed > 0 {
				p.pace += (min(now.Sub(w.advanced)/time.Duration(passed), maxPace) - p.pace) / 4
			}
			w.ahead, w.advanced = states[i].Ahead, now
		}
		interval := keepalive
		if !withHints[i] { // poll often only while the queue moves, and the entry is near its front
			mostOfWait := time.Duration(w.ahead) * p.pace * 2 / 3
			interval = min(s.poll, max(now.Sub(w.advanced)/4, time.Duration(1+w.ahead)*pollPerEntry, mostOfWait))
		}
		interval = expiries.limit(interval)
		if !w.recheck {
			w.due, w.slack = now.Add(interval), interval/2
		}
	}
}

// limit shortens a polling interval so that the next poll notices when a session expires.
func (e Expiries) limit(interval time.Duration) time.Duration {
	if len(e.Expired) > 0 {
		interval = min(interval, reapInterval)
	}
	if e.Next > 0 {
		interval = min(interval, e.Next+expirySlack)
	}
	return interval
}
