// Package history connects the console to the history database. A [Writer] records a backend's events, [Writer.Restore]
// replays past events to the alert evaluator at startup, and [ReadObject], [ReadHolds] and [ReadActs] run the queries
// of pages and of the API.
package history

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/coverage"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// RetryDelay is the pause after a failed write.
const RetryDelay = 5 * time.Second

// A Database is a history database, usually a [*record.Record].
type Database interface {
	record.Source
	Follow(ctx context.Context, backend string, client record.Follower) error
}

// WriterConfig configures a [Writer].
type WriterConfig struct {
	Backend     string          // the backend's name in the console
	HistoryName string          // the backend's name in the database
	Client      record.Follower // nil if the backend can't be recorded; the writer then only restores
	Database    Database
	Alerts      *alerts.Evaluator
	Now         func() time.Time
	Warn        func(string)
}

// A Writer records the events of one backend. It has its own subscription, separate from those of live.Watcher, because
// it resumes from a stored position and may stall on the database.
//
// As a result, only the writer receives the holds that ended while no console was running. It passes them to the alert
// evaluator without waiting for them to be written.
type Writer struct {
	WriterConfig
	running  atomic.Bool
	observer coverage.Observer
	synced   chan struct{} // closed when the subscription first reaches the present

	mu     sync.Mutex
	missed latestTerms // the terms that were replayed before synced was closed
}

// NewWriter returns a writer that is not running yet.
func NewWriter(config WriterConfig) *Writer {
	return &Writer{WriterConfig: config, synced: make(chan struct{}), missed: latestTerms{}}
}

// Run records events until ctx is done. It retries after errors, and warns once about an error that repeats.
func (w *Writer) Run(ctx context.Context) {
	reported := ""
	for w.Client != nil && ctx.Err() == nil {
		w.running.Store(true)
		start := time.Now()
		err := w.Database.Follow(ctx, w.HistoryName, w)
		if ctx.Err() != nil || errors.Is(err, recipes.ErrClosed) {
			return
		}
		w.running.Store(false)
		reason := "the recorder stopped unexpectedly"
		if err != nil {
			reason = err.Error()
		}
		if reason != reported || time.Since(start) > RetryDelay {
			reported = reason
			w.Warn("cannot record the history of " + w.Backend + ": " + reason)
		}
		retry.Sleep(ctx, RetryDelay)
	}
}

// Healthy reports whether events are being written to the database.
func (w *Writer) Healthy() bool {
	db, ok := w.Database.(interface{ Problem() error })
	return w.running.Load() && (!ok || db.Problem() == nil)
}

// Engine implements [record.Follower].
func (w *Writer) Engine() string { return w.Client.Engine() }

// Follow implements [record.Follower]. It observes the client's events on their way to the database.
func (w *Writer) Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error] {
	return func(yield func(recipes.Event, error) bool) {
		defer func() { w.observer.Stop(w.Now()) }()
		for event, err := range w.Client.Follow(ctx, from) {
			if err == nil {
				w.observe(&event)
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

func (w *Writer) observe(e *recipes.Event) {
	w.observer.Handle(e, w.Now())
	if e.Type == recipes.EventHold && !e.Hold.Ended.Exact() {
		w.Alerts.RestoreLoss(w.Backend, e.Hold)
	}
	select {
	case <-w.synced:
		return
	default:
	}
	switch e.Type {
	case recipes.EventSynced:
		close(w.synced)
	case recipes.EventHold:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.missed.add(e.Hold)
	}
}

// missedTerms waits until the subscription has caught up or ctx is done, and returns the terms that it has replayed.
func (w *Writer) missedTerms(ctx context.Context) latestTerms {
	select {
	case <-w.synced:
	case <-ctx.Done():
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.missed)
}

// latestTerms has the latest term of each election, by name.
type latestTerms map[string]recipes.HoldRecord

// add ignores holds that are not terms. Of two reports of one term it keeps the first start and the first end.
func (t latestTerms) add(h recipes.HoldRecord) {
	known, ok := t[h.Name]
	switch {
	case h.Kind != recipes.KindElection || h.Granted.IsZero():
	case ok && known.ID == h.ID && known.Token == h.Token:
		if known.Ended.IsZero() {
			h.Granted = known.Granted
			t[h.Name] = h
		}
	case cmp.Or(h.Granted.At.Compare(known.Granted.At), cmp.Compare(h.Token, known.Token)) > 0:
		t[h.Name] = h
	}
}
