package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A State is a snapshot of a job.
type State struct {
	// Schedule is the job's schedule in the format of Options.Cron, such as "@every 15m0s" or
	// "CRON_TZ=UTC 0 3 * * *". It is "" if no process has held the job's lock yet, in which case all fields
	// except Holder and Waiting are zero.
	Schedule string
	// Completed is the latest tick whose run completed, or zero if there is none.
	Completed time.Time
	// Owed is the first tick after Completed, or zero if no run has completed. If Last failed and Owed is
	// before Last.Tick, more than one consecutive tick has not completed.
	Owed time.Time
	// Last is the scheduled attempt that ended most recently, or nil if there is none.
	Last *Attempt
	// Current is the attempt for a tick that has started but is unfinished: it is running, it failed and
	// will be retried, or its process died. It is nil if there is no such tick.
	Current *Attempt
	// Running reports whether Current is in progress in the process that holds the job's lock.
	Running bool
	// Next is the first tick after Current, or after the last handled or skipped tick if Current is nil. It
	// is zero if there is no tick within five years. A time in the past means that the tick is overdue:
	// Current is still running, the job is paused or frozen, no process is running the job, or the holder cannot
	// reach the backend.
	Next time.Time
	// Holder is the process that holds the job's lock and runs its ticks, or nil if there is none.
	Holder *recipes.Entry
	// Waiting is the number of processes waiting for the job's lock.
	Waiting int

	// Manual is the attempt for a manual run that is in progress, or whose process died. Otherwise it is nil.
	Manual *Attempt
	// Requested is the request for a manual run that has not started yet, or nil.
	Requested *Trigger
	// Pause is the job's pause, or nil if it is not paused, by the caller's clock.
	Pause *Paused
	// Resumed is when the last pause ended, or zero if there was none.
	Resumed time.Time
	// Frozen is the freeze that the holder is waiting for with a due run, or nil. To find out whether a freeze
	// covers later runs, use [recipes.Client.Frozen].
	Frozen *recipes.Freeze
	// Skipped describes the ticks that were most recently skipped for being late, or is nil if there were none.
	Skipped *LateTicks

	recent *[]Attempt // a pointer keeps State comparable
}

// Recent lists the last 10 attempts that have ended, including manual ones, newest first. The newest has its
// output, and so do the latest others that did not complete, up to 6 KiB in total. A holder of a version before
// v0.1.0 clears the list. Copies of s share the slice.
func (s State) Recent() []Attempt {
	if s.recent == nil {
		return nil
	}
	return *s.recent
}

// Due returns the time from which the job counts as late. That is Next, or the end of a pause or freeze if that
// is later. It returns the zero time if no run is expected.
func (s State) Due() time.Time {
	excused := s.Resumed
	switch {
	case s.Next.IsZero(), s.Pause != nil && s.Pause.Until.IsZero(), s.Frozen != nil && s.Frozen.Until.IsZero():
		return time.Time{}
	case s.Pause != nil:
		excused = s.Pause.Until
	case s.Frozen != nil:
		excused = later(excused, s.Frozen.Until)
	}
	return later(s.Next, excused)
}

// RunningManually reports whether Manual is in progress in the process that holds the job's lock.
func (s State) RunningManually() bool {
	return s.Manual != nil && s.Holder != nil && s.Manual.Session == s.Holder.Session
}

// Inspect returns the current state of the named job. The caller does not need to know the schedule. Inspect
// makes three separate reads, and does not need a session.
//
// It returns [recipes.ErrInvalid] if the name is invalid, and [recipes.ErrConflict] if the stored value is
// not a job's state. It can also return [recipes.ErrUnavailable], [recipes.ErrDenied], [recipes.ErrClosed] or
// the context's error.
func Inspect(ctx context.Context, c *recipes.Client, name string) (State, error) {
	stored, err := openRegister(c, name)
	if err != nil {
		return State{}, err
	}
	register, err := openControl(c, name)
	if err != nil {
		return State{}, err
	}
	// The control comes first: once it shows a request as taken, the record has the attempt.
	ctl, err := register.Get(ctx)
	if errors.Is(err, recipes.ErrConflict) { // the rest of the state helps with the repair
		ctl.Value = control{}
	} else if err != nil {
		return State{}, fmt.Errorf("job %q: %w", name, err)
	}
	v, err := stored.Get(ctx)
	if err != nil {
		return State{}, fmt.Errorf("job %q: %w", name, err)
	}
	lock, err := c.Inspect(ctx, name)
	if err != nil {
		return State{}, fmt.Errorf("job %q: %w", name, err)
	}
	return newState(v.Value, ctl.Value, lock)
}

// StateOf returns the state of a job that [recipes.Client] has listed or watched. It returns
// [recipes.ErrConflict] if the stored value is not a job's state.
func StateOf(o recipes.Object) (State, error) {
	var r record
	var ctl control
	if stored, ok := o.State.(recipes.JobState); ok {
		if json.Unmarshal(stored.Control, &ctl) != nil {
			ctl = control{}
		}
		if err := json.Unmarshal(stored.Record, &r); err != nil {
			return State{}, fmt.Errorf("job %q: %w: the stored state is malformed; remove the job to start over: %w", o.Name, recipes.ErrConflict, err)
		}
	}
	return newState(r, ctl, o)
}

// newState builds a State from a job's record, its control and its lock.
func newState(r record, ctl control, lock recipes.Object) (State, error) {
	s := State{
		Schedule: r.Schedule, Completed: r.Completed, Last: r.Last, Current: r.Current, Waiting: len(lock.Waiters()),
		Manual: r.Manual, Skipped: r.Skipped, Pause: ctl.activePause(time.Now()), Resumed: strictjson.RepairTime(ctl.Resumed),
	}
	if len(r.Recent) > 0 {
		s.recent = &r.Recent
	}
	if ctl.Pause != nil && s.Pause == nil {
		s.Resumed = strictjson.RepairTime(ctl.Pause.Until)
	}
	if pending := ctl.pending(); pending != nil {
		s.Requested = &pending.Trigger
	}
	if holders := lock.Holders(); len(holders) > 0 {
		s.Holder, s.Frozen = &holders[0], r.Frozen
		s.Running = r.Current != nil && r.Current.Outcome == Running && r.Current.Session == s.Holder.Session
	}
	if r.Schedule == "" {
		return s, nil
	}
	schedule, err := parseSchedule(r.Schedule)
	if err != nil {
		return s, fmt.Errorf("job %q: %w: invalid stored schedule: %w", lock.Name, recipes.ErrConflict, err)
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

// resetReason is the reason in the release request that Reset sends.
const resetReason = "the job was reset"

// Reset clears the state of the named job, so that it starts over with the next tick after the current time.
// Use it if a process whose clock was far ahead has recorded a future tick, or after restoring the backend from
// another backend's backup. Reset does nothing if no process has held the job's lock yet.
//
// Reset sends the lock holder a release request, as [recipes.Client.Ask] does, and waits for the release. The
// outcome of a run in progress is not recorded, and a tick that coincides with the reset may run twice. Reset
// returns the errors of [recipes.Register.Update] and [recipes.Client.Ask].
func Reset(ctx context.Context, c *recipes.Client, name string) error {
	stored, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceJob, name)
	if err != nil {
		return fmt.Errorf("job: %w", err)
	}
	_, err = stored.Update(ctx, func(old json.RawMessage) (json.RawMessage, error) {
		if old == nil {
			return nil, errNoChange
		}
		var r record
		if err := json.Unmarshal(old, &r); err != nil { // a foreign value; the next holder stores the schedule
			r = record{}
		} else if r.Schedule == "" {
			return nil, errNoChange
		}
		return json.Marshal(record{Schedule: r.Schedule, Settled: clock.From(ctx).Now().Round(0).UTC(), Write: r.Write + 1})
	})
	switch {
	case errors.Is(err, errNoChange):
		return nil
	case err != nil:
		return fmt.Errorf("job %q: reset: %w", name, err)
	}
	if err := c.Ask(ctx, name, resetReason); err != nil {
		return fmt.Errorf("job %q: the job was reset, but the holder has not released its lock: %w", name, err)
	}
	return nil
}

// errNoChange aborts an update that has nothing to write.
var errNoChange = errors.New("nothing to do")
