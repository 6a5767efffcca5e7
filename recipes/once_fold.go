package recipes

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file folds journal entries into the results register. once_ledger.go describes the protocol. A fold starts
// when its batch is full (see foldDivisor), after foldDelay, on Close, or if another caller is waiting for a key.

const (
	// A sweep for the journal entries of crashed processes starts at most once per sweepInterval, and takes at most
	// 1/sweepPause of the time.
	sweepInterval = 5 * time.Second
	sweepPause    = 50
)

// A pendingResult is a journal entry that this client has undertaken to fold and delete.
type pendingResult struct {
	key   string
	entry journalEntry

	folded chan struct{}   // closed when value and err are set
	value  json.RawMessage // the key's final result
	err    error           // why the entry cannot be folded

	retired chan struct{} // closed when the entry has been deleted and any lock that was kept for it released
}

// await reports whether the fold of p finished before ctx was done.
func (p *pendingResult) await(ctx context.Context) bool {
	select {
	case <-p.folded:
	case <-ctx.Done():
	}
	return p.isFolded()
}

func (p *pendingResult) isFolded() bool {
	select {
	case <-p.folded:
		return true
	default:
		return false
	}
}

// A foldQueue holds the pending results of a ledger. It is guarded by the ledger's mutex.
type foldQueue struct {
	unretired map[*pendingResult]struct{}
	next      *foldBatch // the batch that has not started yet, or nil
	running   bool       // a goroutine is running foldBatches
	err       error      // why the last attempt to fold failed, or nil
}

// A foldBatch is a set of results that are folded with one write.
type foldBatch struct {
	results []*pendingResult
	size    int             // in bytes
	due     context.Context // done when the fold should start
	start   context.CancelFunc
}

// enqueue adds entry to the next batch. Unless lazy is set and the batch has room, it makes the batch due and returns
// deferred as false.
func (l *onceLedger) enqueue(key string, entry journalEntry, lazy bool) (p *pendingResult, deferred bool) {
	p = &pendingResult{key: key, entry: entry, folded: make(chan struct{}), retired: make(chan struct{})}
	size, maxSize := onceResult{Key: key, Value: entry.Value}.size(), l.results.cached().size()/foldDivisor
	l.mu.Lock()
	defer l.mu.Unlock()
	q := &l.folds
	q.unretired[p] = struct{}{}
	if !q.running && !l.client.spawn(l.foldBatches) {
		p.err = ErrClosed
		close(p.folded)
		return p, false
	}
	q.running = true
	if q.next == nil {
		q.next = &foldBatch{}
		q.next.due, q.next.start = context.WithTimeout(l.client.ctx, foldDelay)
	}
	batch := q.next
	batch.results, batch.size = append(batch.results, p), batch.size+size
	deferred = lazy && !l.closing && len(batch.results) < l.keep/foldDivisor && batch.size < maxSize
	if !deferred {
		batch.start()
	}
	return p, deferred
}

// expedite makes the next batch due.
func (l *onceLedger) expedite() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.folds.next != nil {
		l.folds.next.start()
	}
}

// foldBatches folds each batch when it is due, and returns when there is none left.
func (l *onceLedger) foldBatches() {
	for {
		l.mu.Lock()
		batch := l.folds.next
		l.folds.running = batch != nil
		l.mu.Unlock()
		if batch == nil {
			return
		}
		<-batch.due.Done()
		batch.start() // releases the timer
		l.mu.Lock()
		l.folds.next = nil
		l.mu.Unlock()

		err := l.fold(l.client.ctx, batch.results)
		for _, p := range batch.results {
			p.err = err
			close(p.folded)
		}
	}
}

// fold adds batch to the results register and sets each final value. Giving up would let older versions repeat the
// operations, so fold retries until the client is closed, unless the register is malformed.
func (l *onceLedger) fold(ctx context.Context, batch []*pendingResult) error {
	// Of two entries for one key, the older has already been folded and may have been evicted, so the newer goes first.
	slices.SortFunc(batch, func(a, b *pendingResult) int { return cmp.Compare(b.entry.Version, a.entry.Version) })
	for backoff := (retry.Backoff{Initial: retry.DefaultInitial / 4}); ; backoff.Wait(ctx) {
		view, err := l.results.current(ctx)
		if errors.Is(err, ErrConflict) {
			return err
		}
		if err == nil {
			err = l.foldInto(ctx, view, batch)
		}
		l.mu.Lock()
		l.folds.err = err
		l.mu.Unlock()
		switch {
		case err == nil, errors.Is(err, ErrClosed), errors.Is(err, ErrInvalid):
			return err
		case ctx.Err() != nil:
			return ErrClosed
		}
	}
}

// foldInto makes one attempt to replace view.
func (l *onceLedger) foldInto(ctx context.Context, view *onceView, batch []*pendingResult) error {
	var added onceResults
	final := maps.Clone(view.byKey)
	for _, p := range batch {
		if _, found := final[p.key]; !found {
			final[p.key] = p.entry.Value
			added = append(added, onceResult{Key: p.key, Value: p.entry.Value, Revision: p.entry.Version, At: p.entry.At.Unix()})
		}
		p.value = final[p.key]
	}
	if len(added) == 0 {
		return nil
	}
	l.mu.Lock()
	busy := l.busy && !l.closing
	l.mu.Unlock()
	return l.policy.replace(ctx, view, added, view.with(added, l.keep, busy && view.large()))
}

// foldError returns the error for a caller whose context is done before its fold.
func (l *onceLedger) foldError(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.folds.err; err != nil && !errors.Is(err, ErrConflict) {
		return err
	}
	return l.client.mapError(ctx.Err())
}

// finish retires p. If p has not been folded yet, finish ends the hold but keeps its entry in the wait queue, and
// continues in the background.
func (l *onceLedger) finish(ctx context.Context, p *pendingResult, hold *Hold) {
	if p.isFolded() {
		l.retire(ctx, p, nil, 1)
		return
	}
	kept := hold.detach()
	if !l.client.spawn(func() { // exits after the fold, which Close interrupts
		// Callers that arrive later find the journal entry, unless they run an older version.
		if callers, err := l.countCallers(l.client.ctx, p.key); err != nil || callers != 1 {
			l.expedite()
		}
		l.retire(l.client.ctx, p, kept, 1)
	}) {
		l.forget(p)
	}
}

// retire waits until p has been folded. It then deletes the journal entry and removes kept, which may be nil. own is
// the number of entries that the caller has in the key's wait queue.
//
// If other callers are waiting, the journal entry is left for the last of them to delete, because a few large batches
// can evict the result before their turn.
func (l *onceLedger) retire(ctx context.Context, p *pendingResult, kept *queueEntry, own int) {
	defer l.forget(p)
	<-p.folded
	if p.err == nil {
		callers, err := l.countCallers(ctx, p.key)
		if err == nil && callers <= own || !bytes.Equal(p.value, p.entry.Value) {
			_ = p.entry.Delete(ctx) // a sweep deletes an entry that remains
		}
	}
	if kept != nil {
		_ = kept.remove(false) // retries until the session ends
	}
}

func (l *onceLedger) forget(p *pendingResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.folds.unretired, p)
	close(p.retired)
}

// flush folds the pending results now, and waits until their locks are released. It returns the number of results that
// were pending, and an error if ctx is done before all of them have been folded.
func (l *onceLedger) flush(ctx context.Context) (int, error) {
	l.mu.Lock()
	pending := slices.Collect(maps.Keys(l.folds.unretired))
	l.mu.Unlock()
	l.expedite()
	for _, p := range pending {
		select {
		case <-p.retired:
		case <-ctx.Done():
			if !p.isFolded() {
				return len(pending), l.foldError(ctx)
			}
		}
	}
	return len(pending), nil
}

// startSweep starts a sweep in the background, if one is due.
func (l *onceLedger) startSweep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	start := time.Now()
	if l.sweeping || start.Before(l.nextSweep) {
		return
	}
	l.sweeping = l.client.spawn(func() { // exits after one listing
		l.sweep(l.client.ctx)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sweeping, l.nextSweep = false, time.Now().Add(max(sweepInterval, sweepPause*time.Since(start)))
	})
}

// sweep adopts the journal entries of other processes, which may have crashed. Folding an entry twice is harmless.
func (l *onceLedger) sweep(ctx context.Context) {
	prefix := l.part(spaceJournal, "").Name
	entries, err := l.client.list(ctx, driver.Scope{Space: spaceJournal, Name: prefix, Prefix: true})
	if err != nil {
		return // the next sweep retries, and lookups find the entries in any case
	}
	own := map[string]bool{}
	l.mu.Lock()
	for p := range l.folds.unretired {
		own[p.key] = true
	}
	lazy := l.folds.next != nil // the entries can join a batch, but nothing delays them otherwise
	l.mu.Unlock()
	for _, stored := range entries {
		key := strings.TrimPrefix(stored.Queue.Name, prefix)
		register := l.journal(key)
		_, value, err := register.decode(stored)
		if err != nil || own[key] {
			continue // only the callers with that key are affected by a malformed entry
		}
		p, _ := l.enqueue(key, journalEntry{Versioned: value, register: register, entry: stored}, true)
		if !l.client.spawn(func() { l.retire(ctx, p, nil, 0) }) {
			l.forget(p)
		}
	}
	if !lazy {
		l.expedite()
	}
}
