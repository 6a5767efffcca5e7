package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrNoJob means that no process has ever run a job with the given name. It also matches [recipes.ErrConflict].
var ErrNoJob error = conflictError("no such job; check the name")

// A conflictError matches recipes.ErrConflict without repeating its text, which would only distract an operator.
type conflictError string

func (e conflictError) Error() string { return string(e) }
func (conflictError) Unwrap() error   { return recipes.ErrConflict }

// A control holds what operators have asked of a job. It has its own register, because a holder treats any foreign write
// to the record as a conflict, and older versions would drop the fields. The holder reads it before each run, and when
// [RunNow] wakes it with a probe.
type control struct {
	Pause   *Paused   `json:"pause,omitempty"`
	Resumed time.Time `json:"resumed,omitzero"` // when the last pause was ended by Resume
	Request *request  `json:"request,omitempty"`
	// Served has the IDs of the last requests that were taken and then replaced, so that a slow requester still learns that
	// its run has started.
	Served  []string `json:"served,omitempty"`
	Refused *refusal `json:"refused,omitempty"` // the last request that was refused
	// Aliases belong to "lockctl cron", which finds the job of an edited line by them. This package only preserves them.
	Aliases []string `json:"aliases,omitempty"`
}

// Paused describes the pause of a job. Its strings were written by another process; treat them as untrusted.
type Paused struct {
	By     recipes.Owner `json:"by"`               // the process that paused the job
	At     time.Time     `json:"at"`               // when the job was paused
	Until  time.Time     `json:"until,omitzero"`   // when the pause expires; unset if it lasts until the job is resumed
	Reason string        `json:"reason,omitempty"` // the reason for the pause
}

// String returns a human-readable description of who paused the job, until when and why, without escaping.
func (p Paused) String() string {
	return (&recipes.QueuePause{Written: recipes.Written{By: p.By}, Until: p.Until, Reason: p.Reason}).String()
}

// activePause returns the pause, or nil if there is none or it has expired.
func (c control) activePause(now time.Time) *Paused {
	if c.Pause == nil || !c.Pause.Until.IsZero() && !c.Pause.Until.After(now) {
		return nil
	}
	p := *c.Pause
	p.At, p.Until = strictjson.RepairTime(p.At), strictjson.RepairTime(p.Until)
	return &p
}

// lastPaused returns the latest time up to now at which the job was paused, or zero.
func (c control) lastPaused(now time.Time) time.Time {
	switch {
	case c.activePause(now) != nil:
		return now
	case c.Pause != nil:
		return c.Pause.Until
	case c.Resumed.After(now): // the operator's clock was ahead, which must not excuse later ticks
		return time.Time{}
	}
	return c.Resumed
}

// openControl returns the register that stores the named job's control.
func openControl(c *recipes.Client, name string) (*recipes.Register[control], error) {
	register, err := recipes.NewRegisterIn[control](c, driver.SpaceJobControl, name)
	if err != nil {
		return nil, fmt.Errorf("job: %w", err)
	}
	return register, nil
}

// PauseOptions configures [Pause]. A nil *PauseOptions selects the defaults.
type PauseOptions struct {
	// Until is when the job resumes by itself, by the clock of the process that runs it. Defaults to the zero time,
	// which pauses the job until [Resume] is called.
	Until time.Time
	// Reason is free-form text to display. It is truncated to 256 bytes.
	Reason string
}

// Pause stops the named job from starting scheduled runs and retries, in all processes. A run that has started
// or is just starting finishes, and [RunNow] still works. Ticks that come due during the pause are missed ticks;
// see Options.Missed. Pausing again replaces the pause. Processes of versions before v0.0.3 ignore it; see
// [recipes.Entry.IsLegacy].
//
// Pause returns [ErrNoJob], [recipes.ErrInvalid], and the errors of [recipes.Register.Update]. It is safe to retry.
func Pause(ctx context.Context, c *recipes.Client, name string, opts *PauseOptions) error {
	if opts == nil {
		opts = &PauseOptions{}
	}
	now := clock.From(ctx).Now().Round(0).UTC()
	if !opts.Until.IsZero() && (!opts.Until.After(now) || strictjson.TimeProblem(opts.Until) != "") {
		return &recipes.InvalidError{Field: "PauseOptions.Until", Problem: "must be in the future, and before the year 10000"}
	}
	_, register, err := openExisting(ctx, c, name)
	if err != nil {
		return err
	}
	_, err = register.Update(ctx, func(ctl control) (control, error) {
		ctl.Pause = &Paused{By: c.Owner(), At: now, Until: opts.Until.UTC(), Reason: clip(opts.Reason)}
		return ctl, nil
	})
	if err != nil {
		return fmt.Errorf("job %q: pause: %w", name, err)
	}
	return nil
}

// Resume ends the pause of the named job, and returns it. It returns nil if the job was not paused. The holder
// continues within a few seconds. Errors are those of [Pause].
func Resume(ctx context.Context, c *recipes.Client, name string) (ended *Paused, err error) {
	_, register, err := openExisting(ctx, c, name)
	if err != nil {
		return nil, err
	}
	now := clock.From(ctx).Now().Round(0).UTC()
	_, err = register.Update(ctx, func(ctl control) (control, error) {
		if ended = ctl.activePause(now); ended == nil {
			return ctl, errNoChange
		}
		ctl.Pause, ctl.Resumed = nil, now
		return ctl, nil
	})
	if err != nil && !errors.Is(err, errNoChange) {
		return nil, fmt.Errorf("job %q: resume: %w", name, err)
	}
	return ended, nil
}

// openExisting returns the state and the control register of a job. It fails if there is no such job, so that a typo in
// the name does not pass for a success.
func openExisting(ctx context.Context, c *recipes.Client, name string) (State, *recipes.Register[control], error) {
	s, err := Inspect(ctx, c, name)
	if err != nil {
		return s, nil, err
	}
	if s.Schedule == "" && (s.Holder == nil || s.Holder.Kind != recipes.KindJob) {
		return s, nil, fmt.Errorf("job %q: %w", name, ErrNoJob)
	}
	register, err := openControl(c, name)
	return s, register, err
}
