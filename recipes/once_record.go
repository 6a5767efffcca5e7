package recipes

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/hexrange"
)

const (
	keyHashBytes = 16
	// maxRecordsName is the length of the longest name that leaves room for a key's hash.
	maxRecordsName = driver.MaxName - len(driver.PartSeparator) - 2*keyHashBytes
	// recordPage limits the number of records in one listing.
	recordPage = 512
)

// A onceRecord is the stored outcome of one key's operation.
type onceRecord struct {
	Key         string          `json:"key"`
	Retention   time.Duration   `json:"retention_ns"`
	Fingerprint []byte          `json:"fingerprint,omitempty"`
	Problem     string          `json:"problem,omitempty"` // why the result could not be stored
	Value       json.RawMessage `json:"value,omitempty"`
}

func (r onceRecord) encodeRaw() json.RawMessage {
	value := r.Value
	r.Value = nil
	data, err := marshal(r)
	if err != nil { // strings and numbers always encode
		panic(err)
	}
	if value == nil {
		return data
	}
	return appendRawField(data, "value", value)
}

// onceRecords reads and writes the records of a Once. Each is a register that is named by the hash of its key, so that
// prefixes divide the records evenly.
type onceRecords struct {
	client    *Client
	name      string
	retention time.Duration // this client's
}

// prefix returns what the names of the records start with. The end of a name that is too long is replaced by the name's hash.
func (rs onceRecords) prefix() string {
	if len(rs.name) <= maxRecordsName {
		return rs.name + driver.PartSeparator
	}
	suffix := fmt.Sprintf("~%x", sha256.Sum256([]byte(rs.name)))
	return strings.ToValidUTF8(rs.name[:maxRecordsName-len(suffix)], "") + suffix + driver.PartSeparator
}

// keyMutex returns the mutex that serializes the callers with the given key.
func (rs onceRecords) keyMutex(key string) (*Mutex, error) {
	problem := textProblem(key, max(0, driver.MaxName-len(rs.name)-len(driver.PartSeparator)))
	if key == "" {
		problem = "is empty"
	}
	if problem != "" {
		return nil, &InvalidError{Field: "key", Problem: problem}
	}
	m, err := rs.client.Mutex(rs.name, &MutexOptions{Kind: KindOnce})
	if err == nil {
		m.name, m.queue = rs.name+"/"+key, driver.Queue{Space: driver.SpaceOnce, Name: rs.name + driver.PartSeparator + key}
	}
	return m, err
}

func (rs onceRecords) register(key string) *Register[onceRecord] {
	hash := sha256.Sum256([]byte(key))
	name := rs.prefix() + hex.EncodeToString(hash[:keyHashBytes])
	return &Register[onceRecord]{client: rs.client, name: rs.name + "/" + key, queue: driver.Queue{Space: driver.SpaceRecord, Name: name}}
}

func (rs onceRecords) state() *Register[retentionState] {
	return &Register[retentionState]{client: rs.client, name: rs.name, queue: driver.Queue{Space: driver.SpaceRetention, Name: rs.name}}
}

// read returns the key's record, whose version is 0 if there is none.
func (rs onceRecords) read(ctx context.Context, key string) (Snapshot[onceRecord], error) {
	s, err := rs.register(key).Snapshot(ctx)
	if errors.Is(err, ErrConflict) || err == nil && s.Version != 0 && s.Value.Key != key {
		err = malformedResult(rs.name, key)
	}
	return s, err
}

func malformedResult(name, key string) error {
	return fmt.Errorf("once %q: %w: the result for key %q is malformed; remove it with: lockctl rm NAME --key KEY", name, ErrConflict, key)
}

// expired reports whether a record's retention has passed.
func (rs onceRecords) expired(s Snapshot[onceRecord], age recordAge) bool {
	return age(s) > max(s.Value.Retention, rs.retention)
}

// lookup returns the record of a caller that holds the key's lock. If there is none, or it has expired, lookup returns
// nil and sets call.vacant. A record whose age cannot be measured is returned along with the error.
func (rs onceRecords) lookup(ctx context.Context, call *onceCall) (*onceRecord, error) {
	if call.found.noResult {
		call.vacant = rs.register(call.key).Empty()
		return nil, nil //nolint:nilnil // a missing record is not an error
	}
	s, err := rs.read(ctx, call.key)
	call.vacant = s
	if err != nil || s.Version == 0 {
		return nil, err
	}
	if !rs.expired(s, byClientClocks) {
		return &s.Value, nil
	}
	if age, err := rs.storeAge(ctx, call.hold); err != nil || !rs.expired(s, age) {
		return &s.Value, err
	}
	return nil, nil //nolint:nilnil // a missing record is not an error
}

// create replaces vacant with r, unless another record has replaced it first. It returns the key's record.
func (rs onceRecords) create(ctx context.Context, vacant Snapshot[onceRecord], r onceRecord) (*onceRecord, error) {
	r.Retention = rs.retention
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		_, err := vacant.Swap(ctx, r)
		if err == nil {
			return &r, nil
		}
		if !errors.Is(err, ErrConflict) && !errors.Is(err, errOutcomeUnknown) {
			return nil, err
		}
		switch current, err := rs.read(ctx, r.Key); {
		case err != nil && (ctx.Err() != nil || !Retryable(err)):
			return nil, err
		case err == nil && current.Version != 0 && current.Version != vacant.Version:
			return &current.Value, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%s: write: %w", vacant.register.describe(), mapError(ctx.Err()))
		case err == nil: // a sweep may have deleted the expired record
			vacant = current
		}
	}
}

func (rs onceRecords) scope(p hexrange.Prefix) driver.Scope {
	return driver.Scope{Space: driver.SpaceRecord, Name: rs.prefix() + string(p), Prefix: true}
}

func (rs onceRecords) counter(ctx context.Context) hexrange.CountFunc {
	return func(p hexrange.Prefix, limit int) (int, error) { return rs.client.count(ctx, rs.scope(p), limit) }
}

// deletePage deletes the records with a prefix that match, except for those that change in the meantime.
func (rs onceRecords) deletePage(ctx context.Context, p hexrange.Prefix, match func(Snapshot[onceRecord]) bool) error {
	entries, err := rs.client.list(ctx, rs.scope(p))
	if err != nil {
		return err
	}
	var matches []driver.Entry
	for _, e := range entries {
		r, written, _ := readStored[onceRecord](e) // a malformed record expires like any other
		if match(Snapshot[onceRecord]{Versioned: Versioned[onceRecord]{Value: r, Version: e.Version, At: written.At}, Stored: e.Created}) {
			matches = append(matches, e)
		}
	}
	if err := rs.client.deleteValues(ctx, matches); !errors.Is(err, driver.ErrConflict) {
		return rs.client.mapError(err)
	}
	return nil
}

// deleteAll deletes all records, one page at a time.
func (rs onceRecords) deleteAll(ctx context.Context) (err error) {
	for p := hexrange.Prefix(""); ; {
		if p, err = p.Narrow(recordPage, rs.counter(ctx)); err == nil {
			err = rs.deletePage(ctx, p, func(Snapshot[onceRecord]) bool { return true })
		}
		if p = p.Next(); p == "" || err != nil {
			return err
		}
	}
}
