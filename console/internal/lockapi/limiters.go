package lockapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// maxLimiters is the number of limiters that stay open for each backend. Callers choose the names.
	maxLimiters = 1000
	// minConnectWait is how long a decision waits for a connection once an outage is established. The backend may have recovered.
	minConnectWait = 100 * time.Millisecond
	// closeConcurrency is the number of limiters that a shutdown closes at a time.
	closeConcurrency = 16
)

// A limiterCache keeps limiters open between requests, so that they can decide from leased tokens.
type limiterCache struct {
	firstUse atomic.Pointer[time.Time] // see connectForDecision

	mu     sync.Mutex
	byName map[string]*limiter
}

type limiter struct {
	*ratelimit.Limiter
	headers *httplimit.Limit
	used    time.Time // guarded by limiterCache.mu
	evicted atomic.Bool
}

// limiter returns the named limiter. To make room, it closes the least recently used one, which a request may still be using.
func (b *backend) limiter(ctx context.Context, name string, now time.Time) (*limiter, error) {
	client, err := b.connectForDecision(ctx, now)
	if err != nil {
		return nil, err
	}
	cache := &b.limiters
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if l := cache.byName[name]; l != nil {
		l.used = now
		return l, nil
	}
	l := &limiter{used: now}
	l.Limiter, err = ratelimit.New(client, name, nil)
	if err != nil {
		return nil, err
	}
	l.headers, err = httplimit.NewLimit(l.Limiter, nil)
	if err != nil {
		return nil, err
	}
	if len(cache.byName) >= maxLimiters && !b.evict(cache.leastRecentlyUsed()) {
		return nil, errStopping
	}
	if cache.byName == nil {
		cache.byName = map[string]*limiter{}
	}
	cache.byName[name] = l
	return l, nil
}

// connectForDecision is like connect, but applies the limiters' rule for outages to a replica that has no client yet.
func (b *backend) connectForDecision(ctx context.Context, now time.Time) (*recipes.Client, error) {
	if client := b.client.Load(); client != nil {
		return client, nil
	}
	b.limiters.firstUse.CompareAndSwap(nil, &now)
	limited, cancel := context.WithTimeout(ctx, max(ratelimit.DefaultTimeout-now.Sub(*b.limiters.firstUse.Load()), minConnectWait))
	defer cancel()
	client, err := b.connect(limited)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, errdetail.Errorf(recipes.ErrUnavailable, "not connected yet")
	}
	return client, err
}

func (c *limiterCache) leastRecentlyUsed() (oldest *limiter) {
	for _, l := range c.byName {
		if oldest == nil || l.used.Before(oldest.used) {
			oldest = l
		}
	}
	return oldest
}

// forget evicts l, unless another request has done so.
func (b *backend) forget(l *limiter) {
	b.limiters.mu.Lock()
	defer b.limiters.mu.Unlock()
	if b.limiters.byName[l.Name()] == l {
		b.evict(l)
	}
}

// evict closes l in the background. It returns false if the server is stopping. The caller must hold the cache's mutex.
func (b *backend) evict(l *limiter) bool {
	started := b.handler.active.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		l.evicted.Store(true)
		if err := l.Close(ctx); err != nil {
			b.warn(err)
		}
	})
	if started {
		delete(b.limiters.byName, l.Name())
	}
	return started
}

// closeLimiters returns the unspent tokens. No request may be active.
func (b *backend) closeLimiters() {
	ctx, cancel := context.WithTimeout(context.Background(), ratelimit.DefaultTimeout)
	defer cancel()
	var warned sync.Once
	parallel.Each(slices.Collect(maps.Values(b.limiters.byName)), closeConcurrency, func(l *limiter) {
		if err := l.Close(ctx); err != nil {
			warned.Do(func() { b.warn(err) })
		}
	})
}
