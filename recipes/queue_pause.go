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

// PauseOptions adjust a pause. A nil *PauseOptions means all defaults.
type PauseOptions struct {
	// For is how long the pause lasts. Defaults to 0: until Resume.
	For time.Duration
	// Reason is shown to people. Any text will do, which is stored as the texts of an Owner are.
	Reason string
}

// A QueuePause says that a queue hands nothing out; see Queue.Pause.
type QueuePause struct {
	Written           // who has paused it, and when
	Until   time.Time // by the clock of By; zero for until Resume
	Reason  string
	// IgnoredBy are workers that take items all the same, because their version of this package
	// does not know pauses. It is set in a QueueState.
	IgnoredBy []Owner
}

// String says who has paused the queue, until when and why, for people. It has texts of other processes
// as they wrote them.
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

// over reports whether the pause has ended by itself at that time of day.
func (p *QueuePause) over(now time.Time) bool { return !p.Until.IsZero() && !p.Until.After(now) }

// storedPause is a pause as it is stored. It has how long it lasts and not until when, so that
// those who know when it began need not trust their time of day.
type storedPause struct {
	For    time.Duration `json:"for,omitempty"`
	Reason string        `json:"reason,omitempty"`
}

// UnmarshalJSON refuses what no queue has stored.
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

// pause is where the pause is stored: among the claims, of which workers have a watch in any case,
// as that of an item without an ID, which there is never.
func (q *Queue[T]) pause() *Register[storedPause] {
	at := driver.Queue{Space: driver.SpaceClaim, Name: q.name + driver.PartSeparator}
	return &Register[storedPause]{client: q.client, name: q.name, queue: at}
}

// isPause reports whether it is where the pause of a queue is stored.
func isPause(at driver.Queue) bool {
	return at.Space == driver.SpaceClaim && strings.HasSuffix(at.Name, driver.PartSeparator)
}

// Pause has the queue hand out nothing, to no worker, until Resume or until the time is over. Items
// that workers have already are not touched, and Put goes on. The queue need not have items. To pause it
// again replaces the pause. It belongs to no session, and Client.Remove removes it with the queue.
//
// Workers learn of it by their watch: one that is just about to take an item may get it still. Those
// of versions that don't know pauses go on, see QueuePause.IgnoredBy.
//
// Workers count the time themselves if they were there when it began, or if the service tells the
// time, as ZooKeeper does. Another, such as one that was started during the pause and finds nobody in
// line, goes by its time of day, for itself alone.
//
// It costs a read and a commit. Errors are ErrInvalid, ErrUnavailable, after which it may or may not
// be paused and Pause can be called again, ErrDenied and ErrClosed.
func (q *Queue[T]) Pause(ctx context.Context, opts *PauseOptions) error {
	if opts == nil {
		opts = &PauseOptions{}
	}
	if opts.For < 0 {
		return &InvalidError{Field: "PauseOptions.For", Problem: "must not be negative"}
	}
	next := storedPause{opts.For, readable(opts.Reason)}
	if err := q.pause().set(ctx, next); err != nil {
		return fmt.Errorf("pause queue %q: %w", q.name, err)
	}
	return nil
}

// Resume ends a pause: workers go on at once. A queue that is not paused stays as it is. Costs and errors
// are those of Pause.
func (q *Queue[T]) Resume(ctx context.Context) error {
	stored, err := q.client.value(ctx, q.pause().queue) // which need not be readable
	if err == nil && stored.ID != "" {
		if _, err = q.client.store.Swap(ctx, stored, nil); errors.Is(err, driver.ErrConflict) {
			err = nil // someone else has ended it, or has paused the queue anew since
		}
	}
	if err != nil {
		return fmt.Errorf("resume queue %q: %w", q.name, q.client.fault(err))
	}
	return nil
}

// Paused returns the pause of the queue, or nil if it is not paused. It costs a read. Errors are
// ErrUnavailable, ErrDenied and ErrClosed.
func (q *Queue[T]) Paused(ctx context.Context) (*QueuePause, error) {
	entry, err := q.client.value(ctx, q.pause().queue)
	if err != nil {
		return nil, fmt.Errorf("check whether queue %q is paused: %w", q.name, err)
	}
	if entry.ID == "" {
		return nil, nil
	}
	if p := readPause(entry); !p.over(time.Now()) {
		return p, nil
	}
	return nil, nil
}

func readPause(e driver.Entry) *QueuePause {
	stored, written, _ := readStored[storedPause](e) // one that can't be read lasts until Resume
	p := &QueuePause{Written: written, Reason: stored.Reason}
	if stored.For > 0 {
		p.Until = written.At.Add(stored.For)
	}
	return p
}

// modePausable is the mode of the entries of workers that heed pauses.
const modePausable = "pausable"
