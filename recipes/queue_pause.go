package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// PauseOptions configures [Queue.Pause]. A nil *PauseOptions selects the defaults.
type PauseOptions struct {
	// For is the duration of the pause. Defaults to 0, which pauses the queue until Resume is called.
	For time.Duration
	// Reason is free-form text to display. It is escaped and truncated as described for [Owner].
	Reason string
}

// A QueuePause describes the pause of a queue. See [Queue.Pause].
type QueuePause struct {
	Written           // who paused the queue, and when
	Until   time.Time // the end of the pause by the pausing process's clock; zero if it lasts until Resume
	Reason  string
	// IgnoredBy lists the workers that keep taking items because their version of this package does not
	// support pausing. It is set only in a [QueueState].
	IgnoredBy []Owner
}

// String returns a human-readable description of who paused the queue, until when and why. It includes text
// from other processes without escaping it.
func (p *QueuePause) String() string {
	text := "paused by " + p.By.String()
	if !p.Until.IsZero() {
		text += " until " + p.Until.UTC().Format(time.RFC3339)
	}
	if p.Reason != "" {
		text += fmt.Sprintf(" (%s)", p.Reason)
	}
	return text
}

// expired reports whether a timed pause has ended at the given wall-clock time.
func (p *QueuePause) expired(now time.Time) bool { return !p.Until.IsZero() && !p.Until.After(now) }

// storedPause is the stored form of a pause. It records a duration rather than an end time, so that workers that
// saw the pause start need not trust their wall clocks.
type storedPause struct {
	For    time.Duration `json:"for,omitempty"`
	Reason string        `json:"reason,omitempty"`
}

// UnmarshalJSON rejects values that Pause would not have stored.
func (p *storedPause) UnmarshalJSON(data []byte) error {
	type plain storedPause
	if err := json.Unmarshal(data, (*plain)(p)); err != nil {
		return err
	}
	if p.For < 0 {
		return fmt.Errorf("invalid pause duration %v", p.For)
	}
	return nil
}

// pause returns the register that stores the queue's pause. The register is among the claims, which workers already
// watch, under the empty item ID, which no item can have.
func (q *Queue[T]) pause() *Register[storedPause] {
	key := driver.Queue{Space: driver.SpaceClaim, Name: q.name + driver.PartSeparator}
	return &Register[storedPause]{client: q.client, name: q.name, queue: key}
}

// isPause reports whether key is the pause register of a queue.
func isPause(key driver.Queue) bool {
	return key.Space == driver.SpaceClaim && strings.HasSuffix(key.Name, driver.PartSeparator)
}

// Pause stops the delivery of items to all workers until [Queue.Resume] is called or the pause expires. Items
// that are already claimed are unaffected, and Put still works. An empty queue can be paused, and pausing
// again replaces the current pause. The pause is not tied to a session; [Client.Remove] deletes it with the
// queue.
//
// Workers learn about the pause through a watch, so a worker that is about to claim an item may still get it.
// Workers whose version does not support pausing keep taking items; see QueuePause.IgnoredBy.
//
// A worker measures a timed pause without relying on its wall clock if it saw the pause start, or if the
// store reports its own time, as ZooKeeper does. Otherwise, for example if it starts during the pause and no
// other worker is waiting, it uses its wall clock. Any clock skew then affects only that worker.
//
// Pause costs one read and one commit. It returns [ErrInvalid], [ErrUnavailable], [ErrDenied] or [ErrClosed].
// After ErrUnavailable the outcome is unknown, and it is safe to retry.
func (q *Queue[T]) Pause(ctx context.Context, opts *PauseOptions) error {
	if opts == nil {
		opts = &PauseOptions{}
	}
	if opts.For < 0 {
		return &InvalidError{Field: "PauseOptions.For", Problem: "must not be negative"}
	}
	next := storedPause{opts.For, sanitize(opts.Reason)}
	if err := q.pause().set(ctx, next); err != nil {
		return fmt.Errorf("pause queue %q: %w", q.name, err)
	}
	return nil
}

// Resume ends a pause, and workers continue immediately. It does nothing if the queue is not paused. Its
// costs and errors are the same as for [Queue.Pause].
func (q *Queue[T]) Resume(ctx context.Context) error {
	stored, err := q.client.readValue(ctx, q.pause().queue) // not decoded, so that a malformed pause can be removed
	if err == nil && stored.ID != "" {
		if _, err = q.client.store.Swap(ctx, stored, nil); errors.Is(err, driver.ErrConflict) {
			err = nil // another client has resumed the queue or paused it again
		}
	}
	if err != nil {
		return fmt.Errorf("resume queue %q: %w", q.name, q.client.mapError(err))
	}
	return nil
}

// Paused returns the queue's current pause, or nil if it is not paused. It costs one read, and returns
// [ErrUnavailable], [ErrDenied] or [ErrClosed].
func (q *Queue[T]) Paused(ctx context.Context) (*QueuePause, error) {
	entry, err := q.client.readValue(ctx, q.pause().queue)
	if err != nil {
		return nil, fmt.Errorf("check whether queue %q is paused: %w", q.name, err)
	}
	if entry.ID == "" {
		return nil, nil
	}
	if p := readPause(entry); !p.expired(time.Now()) {
		return p, nil
	}
	return nil, nil
}

func readPause(e driver.Entry) *QueuePause {
	stored, written, _ := readStored[storedPause](e) // a malformed pause lasts until Resume
	p := &QueuePause{Written: written, Reason: stored.Reason}
	if stored.For > 0 {
		p.Until = written.At.Add(stored.For)
	}
	return p
}

// modePausable is the mode in the entries of workers that honor pauses.
const modePausable = "pausable"
