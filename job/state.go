package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A State is what is known of a job.
type State struct {
	// Schedule is when it ticks, in the form of Options.Cron: "@every 15m0s" or
	// "CRON_TZ=UTC 0 3 * * *". It is "" for a job that no process has held yet, and then
	// all else but Holder and Waiting is zero.
	Schedule string
	// Completed is the latest tick whose work has completed, zero if none has.
	Completed time.Time
	// Owed is the first tick after Completed, zero if none has completed. If it is before that of Last, which has
	// failed, then more than one has.
	Owed time.Time
	// Last is the attempt that has ended last, nil if none has.
	Last *Attempt
	// Current is the attempt for the tick that has begun and is not done with: it runs,
	// it has failed and will be repeated, or its process died. nil if there is none.
	Current *Attempt
	// Running says that Current runs: its process holds the job's lock.
	Running bool
	// Next is the next tick after Current, or else after those that are done with or
	// skipped. If it is in the past, nobody has got to it: Current runs still, no process is
	// there, or it can't reach the service. It is zero if there is none for five years.
	Next time.Time
	// Holder is who holds the job's lock, and runs its ticks; nil if nobody does.
	Holder *recipes.Entry
	// Waiting is how many processes wait in line to do so.
	Waiting int
}

// Inspect asks for what is known of the job called name, without knowing its schedule.
// It is two reads, each linearizable, and needs no session. It returns ErrUnavailable,
// ErrDenied, ErrClosed, ErrInvalid for the name, ErrConflict if what is stored is not
// a job's, or the context's error.
func Inspect(ctx context.Context, c *recipes.Client, name string) (State, error) {
	stored, err := register(c, name)
	if err != nil {
		return State{}, err
	}
	v, err := stored.Get(ctx)
	if err != nil {
		return State{}, fmt.Errorf("job %q: %w", name, err)
	}
	line, err := c.Inspect(ctx, name)
	if err != nil {
		return State{}, fmt.Errorf("job %q: %w", name, err)
	}
	return newState(v.Value, line)
}

// StateOf is what is known of a job, as recipes.Client shows it in its lists and
// watches. It returns ErrConflict if what is stored is not a job's.
func StateOf(o recipes.Object) (State, error) {
	var r record
	if stored, ok := o.State.(recipes.JobState); ok {
		if err := json.Unmarshal(stored.Record, &r); err != nil {
			return State{}, fmt.Errorf("job %q: %w: the stored state is malformed; remove the job to start over: %w", o.Name, recipes.ErrConflict, err)
		}
	}
	return newState(r, o)
}

// newState is what the record and the line of a job tell.
func newState(r record, line recipes.Object) (State, error) {
	s := State{
		Schedule: r.Schedule, Completed: r.Completed, Last: r.Last, Current: r.Current, Waiting: len(line.Waiters()),
	}
	if holders := line.Holders(); len(holders) > 0 {
		s.Holder = &holders[0]
		s.Running = r.Current != nil && r.Current.Outcome == Running && r.Current.Session == s.Holder.Session
	}
	if r.Schedule == "" {
		return s, nil
	}
	schedule, err := readSchedule(r.Schedule)
	if err != nil {
		return s, fmt.Errorf("job %q: %w: invalid stored schedule: %w", line.Name, recipes.ErrConflict, err)
	}
	settled := r.Settled
	if r.Current != nil {
		settled = later(settled, r.Current.Tick)
	}
	s.Next = schedule.next(settled)
	if !r.Completed.IsZero() {
		s.Owed = schedule.next(r.Completed)
	}
	return s, nil
}

// resetReason is what a holder is told.
const resetReason = "the job was reset"

// Reset forgets what is known of the job called name: it begins anew, with the next
// tick after now. It is the remedy when a clock that was far ahead has recorded a tick
// of the future, and after the service was restored from another one's backup.
//
// Whoever holds the job's lock is asked to let go, as by Client.Ask, and Reset waits
// for that. The outcome of what it runs is not recorded, and a tick of this very
// moment may be run again. Errors are those of Register.Update and Client.Ask. A job
// that nobody has held yet is none.
func Reset(ctx context.Context, c *recipes.Client, name string) error {
	stored, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceJob, name)
	if err != nil {
		return fmt.Errorf("job: %w", err)
	}
	_, err = stored.Update(ctx, func(old json.RawMessage) (json.RawMessage, error) {
		if old == nil {
			return nil, errNothing
		}
		var r record
		if err := json.Unmarshal(old, &r); err != nil { // another program's: whoever holds the job next says the schedule
			r = record{}
		} else if r.Schedule == "" {
			return nil, errNothing
		}
		return json.Marshal(record{Schedule: r.Schedule, Settled: clock.From(ctx).Now().Round(0).UTC(), Write: r.Write + 1})
	})
	switch {
	case errors.Is(err, errNothing):
		return nil
	case err != nil:
		return fmt.Errorf("job %q: reset: %w", name, err)
	}
	if err := c.Ask(ctx, name, resetReason); err != nil {
		return fmt.Errorf("job %q: the job was reset, but the holder has not released its lock: %w", name, err)
	}
	return nil
}

// errNothing ends an update that has nothing to do.
var errNothing = errors.New("nothing to do")
