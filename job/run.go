package job

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// retryPause is the time before something is repeated that the service did not
	// answer, or that was lost.
	retryPause = time.Second
	// settleTimeout bounds what is left to do when Run is to end: to record the outcome,
	// and to have the service confirm the release, which goes on in the background.
	settleTimeout = 5 * time.Second
)

// ErrMaxRun is the error of a run that exceeded [Options.MaxRun]. It is also the cause with which the run's
// context is canceled.
var ErrMaxRun = errors.New("the run exceeded MaxRun")

// A Run describes one execution of the work function for a tick. It is safe for concurrent use.
type Run struct {
	// Tick is the scheduled time, in UTC. With AtLeastOnce, use it as an idempotency key to detect work that
	// an earlier attempt has already done.
	Tick time.Time
	// Attempt is the number of this attempt at the tick, starting at 1.
	Attempt int
	// Missed is the number of earlier missed ticks that this run covers with RunOnce. It is capped at 999.
	Missed int
	// Token is the fencing token. It is higher than the token of every earlier holder of the job's lock, and
	// the same for all runs during one hold. Resources that the run modifies should reject lower tokens.
	Token uint64

	hold *recipes.Hold
}

// Deadline returns the time at which the job's lock will be lost unless another renewal succeeds. See
// [recipes.Hold.Deadline].
func (r *Run) Deadline() time.Time { return r.hold.Deadline() }

// Owner returns the identity that this process reports to others.
func (r *Run) Owner() recipes.Owner { return r.hold.Owner() }

// Name returns the name of the job.
func (r *Run) Name() string { return r.hold.Name() }

// Run waits for the job's lock and then calls work for each tick, sequentially, on the calling goroutine. The
// context passed to work is canceled when ctx is done or the lock is lost, and work should then return promptly.
// On a loss, the context is canceled before another process can start a run.
//
// Run records the result of work (see [Delivery]) and continues with the next tick. If work panics, Run
// records a failure, releases the lock and propagates the panic. If the lock is lost or the backend is
// unreachable, Run rejoins the wait queue.
//
// To shut down gracefully, cancel ctx and wait for Run to return. No new run starts, and [Options.Finish]
// gives the current run time to finish. A run that cannot finish should return an error, so that
// [AtLeastOnce] retries the tick. Returning nil marks the tick as completed even after ctx is canceled.
//
// When ctx is done, Run waits for work to return and then returns an error that matches the context's cause.
// It returns earlier only on an error that retrying cannot fix: [recipes.ErrInvalid], [recipes.ErrDenied],
// [recipes.ErrDeadlock], [recipes.ErrClosed], or [recipes.ErrConflict] if the stored value is not a job's
// state. If the backend did not confirm the release of the lock, the error reports that too.
func (j *Job) Run(ctx context.Context, work func(ctx context.Context, run *Run) error) error {
	if work == nil {
		return &recipes.InvalidError{Field: "work", Problem: "is nil"}
	}
	r := &runner{Job: j, work: work, clock: clock.From(ctx)}
	for {
		err := r.turn(ctx)
		switch {
		case ctx.Err() != nil:
			return because(ctx, err)
		case err == nil:
			continue // it was asked to let others go first
		case !recipes.Retryable(err):
			return err
		}
		r.tell(trouble(err))
		retry.Sleep(ctx, retry.Jitter(retryPause))
	}
}

// A runner is one call to Run.
type runner struct {
	*Job
	work  func(ctx context.Context, run *Run) error
	clock clock.Clock
	// done is an attempt that has completed while the lock was held, and could not be
	// recorded as such before it was lost; nil for none.
	done *Attempt
	told EventKind // last
}

// tell tells of events, but only once in a row that the service can't be reached.
func (r *runner) tell(events ...Event) {
	for _, e := range events {
		e.Name = r.name
		if e.Kind != Unreachable || r.told != Unreachable {
			r.notify(e)
		}
		r.told = e.Kind
	}
}

// turn waits in line and runs ticks, until the lock is lost, or given up. Nothing of
// the work runs any more then.
func (r *runner) turn(ctx context.Context) (err error) {
	hold, err := r.mutex.Lock(ctx)
	if err != nil {
		return err
	}
	l := &leader{runner: r, outer: ctx, hold: hold}
	defer func() {
		released := l.release()
		if ctx.Err() == nil && errors.Is(released, context.DeadlineExceeded) {
			released = nil // it goes on in the background, and so does Run
		}
		if !errors.Is(err, recipes.ErrLost) {
			err = oneline.Join(err, released)
		}
	}()
	work, cancel := context.WithCancelCause(hold.Context())
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	return l.lead(work)
}

// trouble is the event of an error that can pass.
func trouble(err error) Event {
	if errors.Is(err, recipes.ErrLost) {
		return Event{Kind: Lost, Err: err}
	}
	return Event{Kind: Unreachable, Err: err}
}

// because adds why the context ended, unless the error says so.
func because(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); !errors.Is(err, cause) {
		return oneline.Join(err, cause)
	}
	return err
}
