package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// With retention by count, the results of a Once are stored in one register, which is all that older versions read.
// Rewriting it for each key is expensive and contended, so there are two ways to record a result:
//
//   - Directly, with one compare-and-swap. This requires that the register is not in journaling mode, and has not
//     changed since before the caller acquired the key's lock, and that no other caller is waiting for that lock.
//   - In the journal, which has a register per key. The first entry for a key wins. A fold later copies a batch of
//     entries to the results register, and only then are the entries deleted and their locks released (once_fold.go).
//     Older versions therefore wait for the lock and then find the result.
//
// Entries move from the journal to the results register, so a lookup reads them in that order, and the results
// register takes precedence.
//
// A caller that has lost its lock still records its result, and its write can arrive late. A journal entry is
// therefore final only once it has been folded, or once no direct write for its key can succeed. The latter is the case
// if the register is seen in journaling mode, and without the key, after the entry was written: a direct writer that
// missed the entry holds an earlier version. Writers turn the mode on while the register is large and they are busy.

const (
	// spaceJournal contains the journal entries, which are named like the key's wait queue. Views ignore the space.
	spaceJournal = "pending"
	// smallOnceRegister is the size, in bytes, up to which a results register never enters journaling mode.
	smallOnceRegister = 4 << 10
	// foldDelay is the longest that a journal entry waits for a batch. A client is busy if it records results at
	// shorter intervals.
	foldDelay = time.Second
	// foldDivisor determines the size of a batch, as a fraction of the register. A fold therefore transfers about
	// foldDivisor results per key, regardless of how many results are retained.
	foldDivisor = 4
)

// A journalEntry is the journal's register for one key. Its version is 0 if the key has no entry.
type journalEntry = Snapshot[json.RawMessage]

// A onceLedger looks up and records the results of a Once. All of a client's Once values with the same name and
// options share one.
type onceLedger struct {
	onceConfig
	client  *Client
	policy  oncePolicy
	results onceCache
	writing atomic.Bool // a direct write is in flight

	mu         sync.Mutex
	lastRecord time.Time
	busy       bool // the last two results were recorded less than foldDelay apart
	closing    bool // the client is closing, so no caller may leave its fold to the background
	folds      foldQueue
	nextSweep  time.Time
	sweeping   bool
}

// part returns the queue for key in the given space.
func (l *onceLedger) part(space, key string) driver.Queue {
	return driver.Queue{Space: space, Name: l.name + driver.PartSeparator + key}
}

func (l *onceLedger) journal(key string) *Register[json.RawMessage] {
	return &Register[json.RawMessage]{client: l.client, name: l.name + "/" + key, queue: l.part(spaceJournal, key)}
}

func (l *onceLedger) readJournal(ctx context.Context, key string) (journalEntry, error) {
	entry, err := l.journal(key).Snapshot(ctx)
	if errors.Is(err, ErrConflict) {
		err = malformedResult(l.name, key)
	}
	return entry, err
}

// countCallers returns the number of entries in the key's wait queue.
func (l *onceLedger) countCallers(ctx context.Context, key string) (int, error) {
	q := l.part(driver.SpaceOnce, key)
	entries, err := l.client.list(ctx, driver.Scope{Space: q.Space, Name: q.Name, IDsOnly: true})
	return len(entries), err
}

// peek looks up key without its lock, and also returns the version of the register that it read. It may miss a result
// that is only in the journal.
func (l *onceLedger) peek(ctx context.Context, key string) (value json.RawMessage, found bool, view *onceView, err error) {
	if view, err = l.results.current(ctx); err != nil {
		return nil, false, nil, err
	}
	if value, found = view.byKey[key]; found || !view.journaling() {
		return value, found, view, nil
	}
	entry, err := l.readJournal(ctx, key)
	if err != nil || entry.Version == 0 {
		return nil, false, view, err
	}
	callers, err := l.countCallers(ctx, key)
	if err != nil {
		return nil, false, nil, fmt.Errorf("once %q: read: %w", l.name, err)
	}
	if view, err = l.results.current(ctx); err != nil {
		return nil, false, nil, err
	}
	if value, found = view.byKey[key]; found {
		return value, true, view, nil
	}
	// If the lock is free, the entry's writer has crashed. The caller then acquires the lock and folds the entry.
	return entry.Value, view.journaling() && callers > 0, view, nil
}

// lookup looks up the key of a caller that holds its lock, and sets call.locked.
func (l *onceLedger) lookup(ctx context.Context, call *onceCall) (value json.RawMessage, found bool, err error) {
	entry, err := l.readJournal(ctx, call.key)
	if err != nil {
		return nil, false, err
	}
	call.locked, err = l.results.current(ctx)
	if err != nil {
		return nil, false, err
	}
	if entry.Version == 0 {
		value, found = call.locked.byKey[call.key]
		return value, found, nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.client.opts.CloseTimeout)
	defer cancel()
	value, err = l.settle(ctx, call, entry, false)
	return value, err == nil, err
}

// record stores value unless the key already has a result, and returns the result that ends up recorded.
func (l *onceLedger) record(ctx context.Context, call *onceCall, value json.RawMessage) (json.RawMessage, error) {
	busy := l.noteRecord()
	if done, err := l.writeDirectly(ctx, call, value, busy); done || err != nil {
		return value, err
	}
	entry, err := l.writeJournal(ctx, call.key, value)
	if err != nil {
		return nil, err
	}
	defer l.startSweep()
	return l.settle(ctx, call, entry, busy && call.locked.journaling() && !call.hold.pinned())
}

// noteRecord notes that a result is being recorded, and reports whether the client is busy.
func (l *onceLedger) noteRecord() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.busy, l.lastRecord = now.Sub(l.lastRecord) < foldDelay, now
	return l.busy && !l.closing
}

// writeDirectly tries to add value to the results register. If done is false and err is nil, the caller must use the
// journal.
func (l *onceLedger) writeDirectly(ctx context.Context, call *onceCall, value json.RawMessage, busy bool) (done bool, err error) {
	base := call.unlocked
	if base == nil || base.journaling() || base.Version != l.results.cached().Version || !l.writing.CompareAndSwap(false, true) {
		return false, nil
	}
	defer l.writing.Store(false)
	if callers, err := l.countCallers(ctx, call.key); err == nil && callers > 1 { // see retire
		return false, nil
	}
	if base.large() { // a conflict would transfer the register twice
		if view, err := l.results.current(ctx); err != nil || view.Version != base.Version {
			return false, err
		}
	}
	added := onceResults{{Key: call.key, Value: value, At: time.Now().Unix()}}
	err = l.policy.replace(ctx, base, added, base.with(added, l.keep, busy && base.large()))
	if errors.Is(err, ErrConflict) || errors.Is(err, errOutcomeUnknown) && ctx.Err() == nil {
		return false, nil
	}
	return err == nil, err
}

// writeJournal creates the key's journal entry unless it has one, and returns the entry.
func (l *onceLedger) writeJournal(ctx context.Context, key string, value json.RawMessage) (journalEntry, error) {
	register := l.journal(key)
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		entry, err := journalEntry{register: register}.Swap(ctx, value)
		if errors.Is(err, ErrConflict) && !entry.Known() {
			if entry, err = l.readJournal(ctx, key); err != nil {
				return entry, err
			}
		}
		switch {
		case entry.Version != 0:
			return entry, nil
		case err == nil, errors.Is(err, ErrConflict): // another caller's entry has just been folded
			if ctx.Err() != nil {
				return entry, fmt.Errorf("%s: write: %w", register.describe(), mapError(ctx.Err()))
			}
		case !errors.Is(err, errOutcomeUnknown) || ctx.Err() != nil:
			return entry, err
		}
	}
}

// settle has entry folded, and returns the key's final result. If lazy is set, the fold may wait for a batch. If settle
// returns before the fold, the key's lock stays held in the background.
func (l *onceLedger) settle(ctx context.Context, call *onceCall, entry journalEntry, lazy bool) (json.RawMessage, error) {
	p, lazy := l.enqueue(call.key, entry, lazy && call.hold.live())
	defer l.finish(ctx, p, call.hold)
	if !lazy {
		// Under heavy contention, a fold can take arbitrarily long, but the result does not have to wait for it.
		bounded, cancel := context.WithTimeout(ctx, min(foldDelay, l.client.opts.CloseTimeout/2))
		defer cancel()
		if p.await(bounded) {
			return p.value, p.err
		}
	}
	if view, err := l.results.current(ctx); err == nil {
		if value, found := view.byKey[call.key]; found {
			return value, nil
		}
		// While the lock is held, only an earlier holder can have a direct write in flight, and any new version
		// of the register defeats that write.
		if call.hold.live() && (view.journaling() || view.Version > call.locked.Version) {
			return entry.Value, nil
		}
	}
	l.expedite()
	if p.await(ctx) {
		return p.value, p.err
	}
	return nil, fmt.Errorf("once %q: the result for key %q is not confirmed yet: %w", l.name, call.key, l.foldError(ctx))
}
