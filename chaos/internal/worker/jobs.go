package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// TickEvery is the interval between a job's ticks. It is the shortest interval that jobs support.
const TickEvery = time.Second

// jobOptions makes the workers take turns running the ticks.
var jobOptions = job.Options{Every: TickEvery, Rotate: true}

// runTick runs the job until this worker has executed one tick.
func (l *loop) runTick(ctx context.Context, j *job.Job) {
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Job, Name: j.Name()})
	defer cancel()
	ran := false
	err := j.Run(waitCtx, func(held context.Context, run *job.Run) error {
		ran = true
		e.Token, e.ID = run.Token, run.Tick.Format(time.RFC3339)
		defer l.recordGrant(held, e)()
		stopWatching := l.watchShutdown(waitCtx, held)
		l.fencedWrite(held, e)
		stopWatching()
		e.Type = history.Release
		l.log.Add(e)
		cancel()
		return nil
	})
	if !errors.Is(err, context.Cause(waitCtx)) && !l.isClosedError(err) { // Run returns early only for errors that retrying cannot fix
		l.log.Add(history.Event{Type: history.Violation, Name: "ticks", Err: fmt.Sprintf("%s stopped running job %q unexpectedly: %v", l.config.Proc, j.Name(), err)})
	}
	if !ran {
		l.recordFailure(ctx, e, err)
		return
	}
	e.Type = history.Released
	if errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrLost) {
		e.Err = err.Error()
	}
	l.log.Add(e)
}

// superviseJob resets a job whose next tick is too far in the future, as an operator would. That happens after a worker
// with a shifted clock has run the job. It does nothing while this process's own clock is shifted.
func (p *Process) superviseJob(ctx context.Context, name string) {
	ticker := time.NewTicker(TickEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		p.resetIfAhead(ctx, name)
	}
}

const (
	clockTolerance = 100 * time.Millisecond // a larger offset means that the clock is shifted
	resetTimeout   = takeTimeout
)

func (p *Process) resetIfAhead(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	s, err := job.Inspect(ctx, p.client, name)
	now := p.log.Wall()
	if err != nil || time.Since(now).Abs() > clockTolerance || s.Next.Before(now.Add(2*TickEvery)) {
		return
	}
	e := history.Event{Type: history.Resetting, Kind: history.Job, Name: name, ID: s.Next.Format(time.RFC3339)}
	p.log.Add(e)
	if err := job.Reset(ctx, p.client, name); err != nil {
		p.log.Add(history.Event{Type: history.Note, Name: p.config.Proc + ": " + err.Error()})
	}
}
