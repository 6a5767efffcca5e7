package console

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/internal/ui"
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

	mu      sync.Mutex
	entries map[trendKey]*trendEntry
	running sync.WaitGroup
}

// A trendKey identifies the locks that a query covers.
type trendKey struct{ scope, backend string }

type trendEntry struct {
	pending           chan struct{} // closed when the running query returns; nil if none is running
	report            ui.ContentionReport
	err               error
	finished, expires time.Time
}

type trendQuery func(context.Context) (ui.ContentionReport, error)

// get returns a recent result of a query, which runs until ctx is done at the latest. If the query is slow, get returns
// the previous result, or else context.DeadlineExceeded.
func (c *trendCache) get(ctx context.Context, key trendKey, query trendQuery) (ui.ContentionReport, error) {
	e, pending := c.refresh(ctx, key, query)
	if pending != nil {
		select {
		case <-pending:
		case <-time.After(cmp.Or(c.timeout, trendTimeout)):
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return e.report, e.err
}

// refresh returns the entry for a key and its running query, if any. It starts the query if the result has expired.
func (c *trendCache) refresh(ctx context.Context, key trendKey, query trendQuery) (e *trendEntry, pending <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ trendKey, e *trendEntry) bool { return e.pending == nil && time.Since(e.finished) > maxTrendAge })
	if c.entries == nil {
		c.entries = map[trendKey]*trendEntry{}
	}
	if e = c.entries[key]; e == nil {
		e = &trendEntry{err: context.DeadlineExceeded}
		c.entries[key] = e
	}
	if e.pending == nil && !time.Now().Before(e.expires) && ctx.Err() == nil {
		e.pending = make(chan struct{})
		c.running.Go(func() { c.run(ctx, e, query) })
	}
	return e, e.pending
}

func (c *trendCache) run(ctx context.Context, e *trendEntry, query trendQuery) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	start := time.Now()
	report, err := query(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	e.report, e.err, e.finished = report, err, time.Now()
	if err == nil {
		e.expires = e.finished.Add(trendReuse * e.finished.Sub(start))
	}
	close(e.pending)
	e.pending = nil
}

// wait waits for the running queries, after their context has been canceled.
func (c *trendCache) wait() {
	c.mu.Lock() // a concurrent refresh may not have seen the cancellation
	clear(c.entries)
	c.mu.Unlock()
	c.running.Wait()
}
