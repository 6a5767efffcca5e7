package job

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// A Trigger identifies the request for a manual run. Its strings were written by another process; treat them
// as untrusted.
type Trigger struct {
	ID     string        `json:"id"`               // the request's ID
	By     recipes.Owner `json:"by"`               // the process that requested the run
	Reason string        `json:"reason,omitempty"` // the reason for the run
}

// A request asks the holder for a manual run. The holder takes it, or the requester withdraws it, with a
// compare-and-swap, so exactly one of them succeeds.
type request struct {
	Trigger
	Override string `json:"override,omitempty"`     // the reason to ignore a freeze
	Taken    uint64 `json:"taken,string,omitempty"` // the fencing token of the holder that took it
	// Tracked means that the requester is marked as present under the request's ID for as long as it waits.
	Tracked bool `json:"tracked,omitempty"`
}

// A refusal tells a requester why its request was removed without a run.
type refusal struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
}

const requesterGone = "the requester's session had ended"

// abandoned reports whether the requester is known to be gone.
func (r *request) abandoned(ctx context.Context, c *recipes.Client, name string) (bool, error) {
	if !r.Tracked {
		return false, nil
	}
	present, err := c.IsPresent(ctx, name, r.ID)
	if errors.Is(err, recipes.ErrDenied) {
		c.Warn(ctx, &recipes.Warning{
			Level: slog.LevelWarn, Message: "cannot check the requester of a manual run",
			Err: fmt.Errorf("job %q: cannot check whether the requester of a run is still waiting: %w", name, err),
		})
		return false, nil
	}
	return err == nil && !present, err
}

// maxServed limits control.Served.
const maxServed = 32

// pending returns the request that no holder has taken yet, or nil.
func (c control) pending() *request {
	if c.Request == nil || c.Request.Taken != 0 {
		return nil
	}
	return c.Request
}

// RunOptions configures [RunNow]. A nil *RunOptions selects the defaults.
type RunOptions struct {
	// Reason is free-form text to display. It is truncated to 256 bytes.
	Reason string
	// OverrideFreeze, if not empty, is the reason to run even if the job is frozen. It is recorded in the audit log.
	OverrideFreeze string
	// Delayed, if not nil, is called once with the job's state if the run has not started after a few seconds.
	Delayed func(State)
}

// The intervals at which RunNow checks for progress.
const (
	firstRunCheck = 20 * time.Millisecond
	maxRunCheck   = time.Second
)

// RunNow makes the process that holds the named job's lock run it once, as soon as any run in progress has
// ended. It blocks until the run has started, and returns its attempt. To wait for the outcome, pass
// that to [Await].
//
// A manual run happens at most once: it is not retried, whatever Options.Delivery is. It works during a pause,
// and does not count as a tick. Its Run.Tick is the time at which it starts. The process that runs it writes an
// audit entry in the caller's name.
//
// If RunNow fails before the run has started, it withdraws the request, unless the error says otherwise. The
// request also ends with the caller's session. RunNow returns:
//
//   - [recipes.ErrConflict] if no process that supports manual runs is running the job, another request is pending,
//     or the holder has refused this one
//   - a [*recipes.HeldError] that matches [recipes.ErrFrozen] if the job is frozen
//   - [ErrNoJob]
//   - [recipes.ErrInvalid], [recipes.ErrUnavailable], [recipes.ErrDenied], [recipes.ErrClosed] or the context's error
//
// If the run started before an error, the attempt's Manual field is set.
func RunNow(ctx context.Context, c *recipes.Client, name string, opts *RunOptions) (Attempt, error) {
	if opts == nil {
		opts = &RunOptions{}
	}
	if opts.OverrideFreeze != "" && strings.TrimSpace(opts.OverrideFreeze) == "" {
		return Attempt{}, &recipes.InvalidError{Field: "RunOptions.OverrideFreeze", Problem: "must state a reason"}
	}
	state, register, err := openExisting(ctx, c, name)
	if err != nil {
		return Attempt{}, err
	}
	r := &requester{
		client: c, name: name, control: register, delayed: opts.Delayed,
		request: request{Trigger: Trigger{ID: rand.Text(), By: c.Owner(), Reason: clip(opts.Reason)}, Override: clip(opts.OverrideFreeze)},
	}
	if err := r.checkRunnable(ctx, state); err != nil {
		return Attempt{}, err
	}
	switch leave, err := c.MarkPresent(ctx, name, r.request.ID); {
	case errors.Is(err, recipes.ErrDenied):
		c.Warn(ctx, &recipes.Warning{
			Level: slog.LevelWarn, Message: "cannot track a manual run request",
			Err: fmt.Errorf("job %q: the request will remain if this process is killed, because it cannot write to wait/: %w", name, err),
		})
	case err != nil:
		return Attempt{}, fmt.Errorf("job %q: request a run: %w", name, err)
	default:
		r.request.Tracked = true
		defer leave()
	}
	if err = r.submit(ctx); err == nil {
		err = r.awaitTaken(ctx)
	}
	if err != nil && !r.sent {
		return Attempt{}, err
	}
	if err != nil {
		if taken, withdrawErr := r.withdraw(ctx); !taken {
			return Attempt{}, oneline.Join(err, withdrawErr)
		}
	}
	return findManual(ctx, c, name, Attempt{Manual: &r.request.Trigger}) // the holder stores it before it takes the request
}

// A requester holds the state of one call to RunNow.
type requester struct {
	client  *recipes.Client
	name    string
	control *recipes.Register[control]
	request request
	delayed func(State)
	sent    bool // a write of the request may have reached the backend
}

// checkRunnable returns an error if the request would not be served once the current run has ended.
func (r *requester) checkRunnable(ctx context.Context, s State) error {
	refuse := func(why string) error { return fmt.Errorf("job %q: %w", r.name, conflictError(why)) }
	switch {
	case s.Holder == nil:
		return refuse("no process is running the job")
	case s.Holder.Kind == recipes.KindJob && s.Holder.IsLegacy():
		return refuse(fmt.Sprintf("its holder, %s, runs a version without manual runs", s.Holder.Owner))
	case s.Holder.Kind != recipes.KindJob && s.Waiting == 0:
		return refuse("no process is running the job, and its name is held as a lock")
	case r.request.Override != "":
		return nil
	}
	f, err := r.client.Frozen(ctx, recipes.KindJob, r.name)
	if f != nil {
		return &recipes.HeldError{Name: r.name, Freeze: f}
	}
	return err
}

func (r *requester) submit(ctx context.Context) error {
	_, err := r.control.Update(ctx, func(ctl control) (control, error) {
		if other := ctl.pending(); other != nil {
			if gone, err := other.abandoned(ctx, r.client, r.name); !gone {
				return ctl, cmp.Or[error](err, conflictError(other.By.String()+" has already requested a run, which has not started yet"))
			}
			ctl.Request, ctl.Refused = nil, &refusal{other.ID, requesterGone}
		}
		if ctl.Request != nil {
			ctl.Served = append([]string{ctl.Request.ID}, ctl.Served[:min(len(ctl.Served), maxServed-1)]...)
		}
		ctl.Request, r.sent = &r.request, true
		return ctl, nil
	})
	if err != nil {
		return fmt.Errorf("job %q: request a run: %w", r.name, err)
	}
	return nil
}

// awaitTaken wakes each holder, until one has taken the request.
func (r *requester) awaitTaken(ctx context.Context) error {
	woken := ""
	for start, backoff := time.Now(), (retry.Backoff{Initial: firstRunCheck, Max: maxRunCheck}); ; backoff.Wait(ctx) {
		s, err := Inspect(ctx, r.client, r.name)
		if err != nil {
			return err
		}
		if s.Requested == nil || s.Requested.ID != r.request.ID {
			return r.checkRefused(ctx)
		}
		if err := r.checkRunnable(ctx, s); err != nil {
			return err
		}
		if s.Holder.ID != woken && !s.Holder.IsLegacy() {
			responded, err := r.client.Probe(ctx, r.name, *s.Holder)
			if err != nil {
				return fmt.Errorf("job %q: %w", r.name, err)
			}
			if responded {
				woken = s.Holder.ID
				continue
			}
		}
		if r.delayed != nil && time.Since(start) > 2*maxRunCheck {
			r.delayed(s)
			r.delayed = nil
		}
	}
}

// checkRefused returns an error if the request, which is no longer pending, was refused.
func (r *requester) checkRefused(ctx context.Context) error {
	ctl, err := r.control.Get(ctx)
	if refused := ctl.Value.Refused; refused != nil && refused.ID == r.request.ID {
		return fmt.Errorf("job %q: %w", r.name, conflictError("the run was refused: "+refused.Reason))
	}
	return err
}

// withdraw removes the request, even if ctx is done, unless a holder has taken it. It writes even if the request is absent,
// so that a write of it that is still in flight fails.
func (r *requester) withdraw(ctx context.Context) (taken bool, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.client.CloseTimeout())
	defer cancel()
	_, err = r.control.Update(ctx, func(ctl control) (control, error) {
		own := ctl.Request != nil && ctl.Request.ID == r.request.ID
		if taken = own && ctl.Request.Taken != 0 || slices.Contains(ctl.Served, r.request.ID); taken {
			return ctl, errNoChange
		}
		if own {
			ctl.Request = nil
		}
		return ctl, nil
	})
	if err != nil && !errors.Is(err, errNoChange) {
		return false, fmt.Errorf("the run may still happen, because the request could not be withdrawn: %w", err)
	}
	return taken, nil
}

// Await blocks until a manual run that [RunNow] returned has ended, and returns the attempt with its outcome.
// A failed run is not an error of Await. It polls, at most once per second after the first.
//
// Await returns [recipes.ErrInvalid] if the attempt is not a manual one, and [recipes.ErrConflict] if the job's
// state no longer has it, for example after a reset. Other errors are those of [Inspect]. It is safe to
// retry.
func Await(ctx context.Context, c *recipes.Client, name string, a Attempt) (_ Attempt, err error) {
	if a.Manual == nil {
		return a, &recipes.InvalidError{Field: "attempt", Problem: "is not a manual run"}
	}
	for backoff := (retry.Backoff{Initial: firstRunCheck, Max: maxRunCheck}); err == nil && a.Outcome == Running; {
		backoff.Wait(ctx)
		a, err = findManual(ctx, c, name, a)
	}
	return a, err
}

// findManual returns the current state of a manual attempt, or known and an error.
func findManual(ctx context.Context, c *recipes.Client, name string, known Attempt) (Attempt, error) {
	own := func(a Attempt) bool { return a.Manual != nil && a.Manual.ID == known.Manual.ID }
	for holderGone := false; ; holderGone = true {
		s, err := Inspect(ctx, c, name)
		if err != nil {
			return known, fmt.Errorf("the run has started, but its outcome is unknown: %w", err)
		}
		switch i := slices.IndexFunc(s.Recent(), own); {
		case i >= 0:
			return s.Recent()[i], nil
		case s.Manual == nil || !own(*s.Manual):
			return known, fmt.Errorf("job %q: %w", name, conflictError("the job's state no longer shows the run, so its outcome is unknown"))
		case s.Holder != nil:
			return *s.Manual, nil
		case holderGone: // the second read rules out that the holder recorded the outcome just before it left
			return s.Manual.abandoned(), nil
		}
	}
}
