package ratelimittest

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// noRefill is a rate so low that no token accrues during a test, which makes counts exact.
var noRefill = ratelimit.Rate{Tokens: 1, Per: 24 * time.Hour}

const name = "api"

// A fleet is a set of processes that share one limiter, with a ledger of the tokens that they spend.
type fleet struct {
	t   testing.TB
	env *suite.Env

	mu     sync.Mutex
	start  time.Time
	ledger []spending
}

// A spending records that n tokens were spent at some point between from and to.
type spending struct {
	from, to time.Duration
	n        int64
}

func newFleet(t testing.TB, env *suite.Env) *fleet { return &fleet{t: t, env: env, start: time.Now()} }

func options(rate ratelimit.Rate, burst int64) *ratelimit.Options {
	return &ratelimit.Options{Config: ratelimit.Config{Rate: rate, Burst: burst}, Timeout: testwait.Timeout}
}

// join returns a limiter with its own client. Both are closed when the test ends.
func (f *fleet) join(o *ratelimit.Options) *ratelimit.Limiter {
	f.t.Helper()
	return f.joinWithClient(f.env.Client(f.t, recipetest.Options{}), o)
}

// joinN calls join n times.
func (f *fleet) joinN(n int, o *ratelimit.Options) (limiters []*ratelimit.Limiter) {
	f.t.Helper()
	for range n {
		limiters = append(limiters, f.join(o))
	}
	return limiters
}

func (f *fleet) joinWithClient(client *recipes.Client, o *ratelimit.Options) *ratelimit.Limiter {
	f.t.Helper()
	l, err := ratelimit.New(client, name, o)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = l.Close(testwait.Context(f.t)) })
	return l
}

// joinWithLink is like join, but also returns a link for injecting faults.
func (f *fleet) joinWithLink(o *ratelimit.Options) (*ratelimit.Limiter, recipetest.Link) {
	f.t.Helper()
	link := f.env.Server.Link(f.t)
	client := f.env.Client(f.t, recipetest.Options{Link: link, TTL: quiet.TTL})
	return f.joinWithClient(client, o), link
}

// spend spends up to limit tokens, one at a time, and stops at the first refusal.
func (f *fleet) spend(l *ratelimit.Limiter, limit int64) (n int64) {
	f.t.Helper()
	from := time.Since(f.start)
	ctx := testwait.Context(f.t)
	for n < limit {
		d, err := l.Allow(ctx, "")
		if !assert.NoError(f.t, err) || !d.OK {
			break
		}
		n++
	}
	f.record(from, n)
	return n
}

// until returns a loop condition that holds for at least d, and then until more than the given tokens have been spent.
// A busy machine needs longer for that.
func (f *fleet) until(d time.Duration, tokens int64) func() bool {
	start := time.Now()
	return func() bool {
		elapsed := time.Since(start)
		return elapsed < d || f.total() <= tokens && elapsed < testwait.Timeout
	}
}

func (f *fleet) record(from time.Duration, n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n > 0 {
		f.ledger = append(f.ledger, spending{from, time.Since(f.start), n})
	}
}

// drain retries until it has spent exactly want tokens.
func (f *fleet) drain(l *ratelimit.Limiter, want int64) {
	f.t.Helper()
	var n int64
	testwait.Eventually(f.t, "all tokens to be spent", func() bool {
		n += f.spend(l, want-n)
		return n == want
	})
}

// requireRefused checks that a request is refused because of the limit, not because of an outage.
func (f *fleet) requireRefused(l *ratelimit.Limiter) {
	f.t.Helper()
	d := f.allow(l, 1)
	require.False(f.t, d.OK)
	require.False(f.t, d.Degraded)
	require.Positive(f.t, d.RetryAfter)
}

func (f *fleet) allow(l *ratelimit.Limiter, n int64) ratelimit.Decision {
	f.t.Helper()
	from := time.Since(f.start)
	d := allowN(f.t, l, "", n)
	if d.OK {
		f.record(from, n)
	}
	return d
}

// allow requests one token for key without recording it in a ledger.
func allow(t testing.TB, l *ratelimit.Limiter, key string) ratelimit.Decision {
	t.Helper()
	d, err := l.Allow(testwait.Context(t), key)
	require.NoError(t, err)
	return d
}

// allowN is like allow, but requests n tokens.
func allowN(t testing.TB, l *ratelimit.Limiter, key string, n int64) ratelimit.Decision {
	t.Helper()
	d, err := l.AllowN(testwait.Context(t), key, n)
	require.NoError(t, err)
	return d
}

func reserveN(t testing.TB, l *ratelimit.Limiter, key string, n int64) *ratelimit.Reservation {
	t.Helper()
	r, err := l.ReserveN(testwait.Context(t), key, n)
	require.NoError(t, err)
	return r
}

// requireCallsFail checks that both Allow and Wait return want for key.
func requireCallsFail(t testing.TB, l *ratelimit.Limiter, key string, want error) {
	t.Helper()
	_, err := l.Allow(testwait.Context(t), key)
	require.ErrorIs(t, err, want)
	_, err = l.Wait(testwait.Context(t), key)
	require.ErrorIs(t, err, want)
}

// total returns the number of tokens spent.
func (f *fleet) total() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	var n int64
	for _, s := range f.ledger {
		n += s.n
	}
	return n
}

// overshoot returns how far spending exceeds the limit in the worst interval. It counts only the tokens that were
// certainly spent within the interval.
func (f *fleet) overshoot(burst int64, rate ratelimit.Rate) float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	byEnd := slices.Clone(f.ledger)
	slices.SortFunc(byEnd, func(a, b spending) int { return cmp.Compare(a.to, b.to) })
	worst := 0.0
	for _, first := range f.ledger {
		sum := int64(0)
		for _, s := range byEnd {
			if s.from < first.from {
				continue
			}
			sum += s.n
			worst = max(worst, float64(sum)-float64(rate.Tokens)*float64(s.to-first.from)/float64(rate.Per))
		}
	}
	return worst - float64(burst)
}

// concurrently calls do for each limiter in its own goroutine, and waits for all calls to return.
func concurrently(limiters []*ratelimit.Limiter, do func(i int, l *ratelimit.Limiter)) {
	var wg sync.WaitGroup
	for i, l := range limiters {
		wg.Go(func() { do(i, l) })
	}
	wg.Wait()
}

func (f *fleet) close(l *ratelimit.Limiter) {
	f.t.Helper()
	require.NoError(f.t, l.Close(testwait.Context(f.t)))
}

// inspect returns the limiter's stored state.
func (f *fleet) inspect(client *recipes.Client) ratelimit.State {
	f.t.Helper()
	s, err := ratelimit.Inspect(context.Background(), client, name)
	require.NoError(f.t, err)
	return s
}
