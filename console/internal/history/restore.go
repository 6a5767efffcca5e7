package history

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	termLookback = 24 * time.Hour // how long problems.Monitor reports a vanished election
	maxRestored  = 10_000         // rows per query
)

// Restore replays a backend's history from before the console started to the alert evaluator: first acknowledgements,
// then lost locks, and then the latest term of each election. It waits up to timeout for the writer to catch up, and
// retries failed reads until ctx is done.
func (w *Writer) Restore(ctx context.Context, rules []problems.Rule, timeout time.Duration) {
	start := w.Now()
	restoreLosses := func(since time.Time) {
		if slices.ContainsFunc(rules, func(r problems.Rule) bool { return r.When == problems.Lost && !r.Off }) {
			w.retryRead(ctx, "lost locks", func() error { return w.restoreLosses(ctx, since) })
		}
	}
	w.retryRead(ctx, "acknowledgements", func() error { return w.restoreActs(ctx, start.Add(-alerts.MaxAck)) })
	restoreLosses(start.Add(-problems.LostFor))
	catchUp, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var missed latestTerms
	if w.Client != nil {
		missed = w.missedTerms(catchUp)
	}
	w.retryRead(ctx, "elections", func() error { return w.restoreTerms(ctx, missed) })
	<-catchUp.Done()
	// Another console that shares the database may have written a loss just after the first read.
	restoreLosses(start.Add(-alerts.MaxClockSkew))
}

// retryRead retries a read until it succeeds or ctx is done, and warns once.
func (w *Writer) retryRead(ctx context.Context, what string, read func() error) {
	backoff := retry.Backoff{Initial: time.Second, Max: time.Minute}
	for warned := false; ctx.Err() == nil; warned = true {
		err := read()
		if err == nil || ctx.Err() != nil {
			return
		}
		if !warned {
			w.Warn(fmt.Sprintf("cannot restore the %s of %s from the history, retrying: %v", what, w.Backend, err))
		}
		backoff.Wait(ctx)
	}
}

func (w *Writer) restoreActs(ctx context.Context, since time.Time) error {
	var acts []recipes.Act
	q := record.Query{Backend: w.HistoryName, Actions: []recipes.Action{recipes.ActAcknowledge, recipes.ActUnacknowledge}, Since: since, Limit: -1}
	for a, err := range w.Database.Acts(ctx, q) {
		if err != nil {
			return err
		}
		acts = append(acts, a.Act)
	}
	w.Alerts.ApplyAuditLog(w.Backend, acts)
	return nil
}

// restoreLosses reads all holds since the given time, because the database can't be queried by how a hold ended.
func (w *Writer) restoreLosses(ctx context.Context, since time.Time) error {
	q := record.Query{Backend: w.HistoryName, Kinds: []recipes.Kind{recipes.KindLock}, Since: since, Limit: -1}
	for h, err := range w.Database.Holds(ctx, q) {
		if err != nil {
			return err
		}
		w.Alerts.RestoreLoss(w.Backend, h.HoldRecord)
	}
	return nil
}

// restoreTerms merges the stored terms with the missed ones, which may not have been written yet.
func (w *Writer) restoreTerms(ctx context.Context, missed latestTerms) error {
	latest := latestTerms{}
	q := record.Query{Backend: w.HistoryName, Kinds: []recipes.Kind{recipes.KindElection}, Since: w.Now().Add(-termLookback), Limit: maxRestored}
	for h, err := range w.Database.Holds(ctx, q) {
		if err != nil {
			return err
		}
		latest.add(h.HoldRecord)
	}
	for _, h := range missed {
		latest.add(h)
	}
	w.Alerts.RestoreTerms(w.Backend, slices.Collect(maps.Values(latest)))
	return nil
}
