package console

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

const (
	// trendTimeout is how long the overview waits for its charts.
	trendTimeout = 600 * time.Millisecond
	// trendReuse is how long a result is reused, as a multiple of the time that its query took. It limits the load on a
	// large history, and keeps the charts of a small one current.
	trendReuse = 20
	// maxTrendAge is the age at which a result is no longer shown, even if the next query is slow.
	maxTrendAge = 5 * time.Minute
)

// A trendCache shares the queries for the overview's charts between requests. A query continues after its requests have
// timed out, so that a reload finds the result. The zero value is empty.
type trendCache struct {
	timeout time.Duration // replaces trendTimeout in tests

	queries flight.Group[trendResult]
	running lifetime.Group

	mu      sync.Mutex
	results map[trendKey]trendResult
}

// A trendKey identifies the locks that a query covers.
type trendKey struct{ scope, backend string }

type trendResult struct {
	report            ui.ContentionReport
	err               error
	finished, expires time.Time
}

type trendQuery func(context.Context) (ui.ContentionReport, error)

// get returns a recent result of a query, which runs until ctx is done at the latest. If the query is slow, get returns
// the previous result, or else context.DeadlineExceeded.
func (c *trendCache) get(ctx context.Context, key trendKey, query trendQuery) (ui.ContentionReport, error) {
	call := flight.Any(&c.queries, flight.Request[trendResult]{
		Key: key, Owner: &c.running, ErrClosed: context.Canceled,
		Do: func() (trendResult, error) { return c.run(ctx, key, query), nil },
		Cached: func() (trendResult, bool) {
			last := c.last(key)
			return last, time.Now().Before(last.expires)
		},
	})
	select {
	case <-call.Done():
	case <-time.After(cmp.Or(c.timeout, trendTimeout)):
	}
	last := c.last(key)
	return last.report, last.err
}

// last returns the last result for a key, after removing those that are too old.
func (c *trendCache) last(key trendKey) trendResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.results, func(_ trendKey, r trendResult) bool { return time.Since(r.finished) > maxTrendAge })
	if r, ok := c.results[key]; ok {
		return r
	}
	return trendResult{err: context.DeadlineExceeded}
}

func (c *trendCache) run(ctx context.Context, key trendKey, query trendQuery) (r trendResult) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	start := time.Now()
	r.report, r.err = query(ctx)
	r.finished = time.Now()
	if r.err == nil {
		r.expires = r.finished.Add(trendReuse * r.finished.Sub(start))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results == nil {
		c.results = map[trendKey]trendResult{}
	}
	c.results[key] = r
	return r
}

// wait waits for the running queries, after their context has been canceled.
func (c *trendCache) wait() { c.running.Stop() }
