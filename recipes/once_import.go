package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Up to v0.2.0, a Once could retain results by count. It stored them in one register, and the newest ones in a journal with a
// register per key. This file turns both into records. It deletes them only afterward, and never replaces a live record, so
// an import can crash or run alongside another.

const (
	spaceJournal      = "pending"
	importConcurrency = 16
)

// A countedResult is an element of the register of results.
type countedResult struct {
	Key   string          `json:"key"`
	Value json.RawMessage `json:"value"`
}

// A onceImporter imports the results of a Once, before the client's first operation.
type onceImporter struct {
	calls flight.Group[bool]
	done  atomic.Bool
}

// await returns when the results have been imported. If ctx is done first, the import continues for the next caller.
func (im *onceImporter) await(ctx context.Context, rs onceRecords) error {
	if im.done.Load() {
		return nil
	}
	c := rs.client
	_, err := flight.Any(&im.calls, flight.Request[bool]{Owner: &c.tasks, ErrClosed: ErrClosed, Do: func() (bool, error) {
		ctx, cancel := context.WithTimeout(c.ctx, sweepStepTimeout)
		defer cancel()
		err := rs.importCounted(ctx)
		if err == nil {
			im.done.Store(true)
		}
		return err == nil, err
	}}).Wait(ctx)
	if err != nil {
		return withPrefix(fmt.Sprintf("once %q", rs.name), c.mapError(err))
	}
	return nil
}

// importCounted gives each result that was retained by count a record, and then deletes the original.
func (rs onceRecords) importCounted(ctx context.Context) error {
	records, sources, err := rs.readCounted(ctx)
	if err != nil || len(sources) == 0 {
		return err
	}
	// Records are not listed, so the state must represent them before their sources vanish.
	if _, err := rs.state().Empty().Swap(ctx, retentionState{Retention: rs.retention}); err != nil && !errors.Is(err, ErrConflict) {
		return err
	}
	err = parallel.For(ctx, len(records), importConcurrency, func(ctx context.Context, i int) error {
		old, err := rs.read(ctx, records[i].Key)
		if err == nil && (old.Version == 0 || rs.expired(old, byClientClocks)) { // the key may have run again since the expiry
			_, err = rs.create(ctx, old, records[i])
		}
		if errors.Is(err, ErrConflict) { // a malformed record keeps refusing its key
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := rs.client.deleteValues(ctx, sources); !errors.Is(err, driver.ErrConflict) { // another importer was faster
		return err
	}
	return nil
}

// readCounted returns a record for each key that has a result by count, and the entries that store those results.
func (rs onceRecords) readCounted(ctx context.Context) (records []onceRecord, sources []driver.Entry, err error) {
	prefix := rs.name + driver.PartSeparator
	sources, journalErr := rs.client.list(ctx, driver.Scope{Space: spaceJournal, Name: prefix, Prefix: true})
	register := Register[[]countedResult]{client: rs.client, name: rs.name, queue: driver.Queue{Space: driver.SpaceResult, Name: rs.name}}
	results, err := register.Snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	if journalErr != nil && (results.Version != 0 || !errors.Is(journalErr, ErrDenied)) { // a role without the journal never wrote to it
		return nil, nil, journalErr
	}
	seen := map[string]bool{}
	add := func(r onceRecord) { // a key's first result counts, and the register precedes the journal
		if !seen[r.Key] {
			seen[r.Key], records = true, append(records, r)
		}
	}
	for _, r := range results.Value {
		add(onceRecord{Key: r.Key, Value: r.Value})
	}
	for _, e := range sources {
		r := onceRecord{Key: strings.TrimPrefix(e.Queue.Name, prefix)}
		if _, err := decodeEnvelope(e.Value, &r.Value); err != nil {
			r.Value, r.Problem = nil, "is malformed"
		}
		add(r)
	}
	if results.Version != 0 {
		sources = append(sources, results.entry) // last, because it takes precedence over the journal
	}
	return records, sources, nil
}
