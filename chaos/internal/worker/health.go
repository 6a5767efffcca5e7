package worker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// CheckedElection is the name of the election whose candidates have health checks.
const CheckedElection = "checked"

var errSick = errors.New("the worker feigns an illness")

// A patient is a candidate whose health check fails or hangs on demand.
type patient struct {
	sick   atomic.Bool
	hangs  bool
	passed atomic.Bool // a check has passed
}

func (p *patient) check(ctx context.Context) error {
	switch {
	case !p.sick.Load():
		p.passed.Store(true)
		return nil
	case p.hangs:
		<-ctx.Done()
	}
	return errSick
}

// leadUntilSick serves one term with election.Run. The candidate starts sick, and some terms end with another illness.
func (l *loop) leadUntilSick(ctx context.Context, e *election.Election) {
	op, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Election, Name: e.Name()})
	defer cancel()
	p := &patient{hangs: l.oneIn(2)}
	p.sick.Store(true)
	recovery := time.AfterFunc(time.Duration(l.rand.Int64N(int64(200*time.Millisecond))), func() { p.sick.Store(false) })
	defer recovery.Stop()
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	stopWaiting := context.AfterFunc(waitCtx, func() { stop(waitCtx.Err()) })
	elected, done, result := make(chan *election.Lead), make(chan struct{}), make(chan error, 1)
	go func() { // exits after done is closed, or the campaign has failed
		result <- election.Run(running, e, func(_ context.Context, lead *election.Lead) error {
			elected <- lead
			<-done
			return nil
		}, &election.RunOptions{HealthCheck: p.check, HealthInterval: 50 * time.Millisecond, HealthTimeout: 50 * time.Millisecond, HealthRetries: 2})
	}()
	select {
	case err := <-result:
		l.recordFailure(ctx, op, err)
	case lead := <-elected:
		stopWaiting()
		op.Token = lead.Term()
		defer l.recordGrant(lead.Hold().Context(), op)()
		l.serveSick(ctx, lead, op, p, recovery)
		l.release(op, func(ctx context.Context) error {
			close(done)
			if err := <-result; !errors.Is(err, election.ErrUnhealthy) || errors.Is(err, recipes.ErrLost) {
				return err
			}
			return lead.Resign(ctx) // returns the result of the resignation alone
		})
	}
}

// serveSick does a leader's work. It continues after an illness has canceled that work, because no successor may start yet.
func (l *loop) serveSick(ctx context.Context, lead *election.Lead, op history.Event, p *patient, recovery *time.Timer) {
	if !p.passed.Load() {
		l.log.Add(history.Event{Type: history.Violation, Name: "health", Err: l.config.Proc + " was elected before its health check had passed"})
	}
	recovery.Stop()
	if l.oneIn(4) {
		p.sick.Store(true)
		select {
		case <-lead.Context().Done():
		case <-ctx.Done():
		}
		if errors.Is(context.Cause(lead.Context()), election.ErrUnhealthy) {
			l.log.Add(history.Event{Type: history.Unhealthy, Kind: history.Election, Name: op.Name, Token: op.Token})
		}
	}
	l.useExclusively(ctx, lead.Hold().Context(), op)
}
