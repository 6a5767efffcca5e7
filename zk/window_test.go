package zk

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadWindowFollowsReplySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newReadWindow(minWindowBytes, time.Second)
		// fill sends reads until the window is full, answers them with the given size, and returns their number.
		fill := func(size int) (n int) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			for w.acquire(ctx) == nil {
				n++
			}
			for range n {
				w.release(size, 0)
			}
			return n
		}
		require.Equal(t, 1, fill(100), "the first reply may be large")
		for range 20 {
			fill(100)
		}
		require.Equal(t, maxWindowReads, fill(maxWindowBytes/4))
		require.Equal(t, 4, fill(2*maxWindowBytes))
		require.Equal(t, 1, fill(100), "an oversized reply must not close the window")
		for range 20 {
			fill(100)
		}
		time.Sleep(2 * windowMemory)
		require.Equal(t, 1, fill(100), "old replies predict nothing")
	})
}

// A linkModel is a connection that delivers replies in order and at a limited rate, in a synctest bubble.
type linkModel struct {
	latency time.Duration

	mu        sync.Mutex
	rate      int // in bytes per second
	busyUntil time.Time
}

// request waits for a reply of the given size, and returns the round trip.
func (l *linkModel) request(size int) time.Duration {
	l.mu.Lock()
	queued := max(0, time.Until(l.busyUntil)) + time.Duration(size)*time.Second/time.Duration(l.rate)
	l.busyUntil = time.Now().Add(queued)
	l.mu.Unlock()
	time.Sleep(queued + l.latency)
	return queued + l.latency
}

func (l *linkModel) setRate(rate int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rate = rate
}

// On a user's connection with the default TTL, bulk reads must use the link's capacity without failing a renewal.
func TestReadWindowFollowsLinkSpeed(t *testing.T) {
	t.Parallel()
	const duration = 20 * time.Second
	for name, c := range map[string]struct {
		size, rate int
		firstRate  int // during the first two seconds, if different
		latency    time.Duration
		wantRate   int
	}{
		"slow link":            {size: 8 << 10, rate: 128 << 10, wantRate: 120 << 10},
		"large values":         {size: 128 << 10, rate: 600 << 10, wantRate: 570 << 10},
		"link slows down":      {size: 16 << 10, rate: 600 << 10, firstRate: 4 << 20, wantRate: 570 << 10},
		"link recovers":        {size: 16 << 10, rate: 4 << 20, firstRate: 100 << 10, latency: 50 * time.Millisecond, wantRate: 3 << 20},
		"distant server":       {size: 16 << 10, rate: 1 << 30, latency: 100 * time.Millisecond, wantRate: 9 * maxWindowBytes},
		"latency above target": {size: 300, rate: 1 << 30, latency: 200 * time.Millisecond, wantRate: 4 * maxWindowReads * 300},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), duration)
				defer cancel()
				link := &linkModel{latency: c.latency, rate: cmp.Or(c.firstRate, c.rate)}
				time.AfterFunc(2*time.Second, func() { link.setRate(c.rate) })
				z := &zkSession{conn: &conn{}, ttl: effectiveTTL(DefaultOpenTTL)}
				z.activity.reset(time.Now())
				var requests sync.WaitGroup
				var read, unconfirmed int
				requests.Go(func() {
					for ctx.Err() == nil {
						start := time.Now()
						roundTrip := link.request(0)
						if z.confirmRenewal(ctx, start) != nil {
							unconfirmed++
						}
						time.Sleep((&session{zk: z}).RenewalInterval() - roundTrip)
					}
				})
				for w := newReadWindows(z.ttl).bulkValues; w.acquire(ctx) == nil; read += c.size {
					requests.Go(func() { w.release(c.size, link.request(c.size)) })
				}
				requests.Wait()
				require.Zero(t, unconfirmed, "renewals that failed")
				require.GreaterOrEqual(t, read/int(duration.Seconds()), c.wantRate, "bytes per second")
			})
		})
	}
}
