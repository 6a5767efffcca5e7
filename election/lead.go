package election

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Lead represents one term of leadership. It lasts until the leader calls [Lead.Resign] or leadership is
// lost. [Election.Campaign] returns a Lead; the zero value is not usable. A Lead is safe for concurrent use.
//
// Run the leader's work under [Lead.Context] or with [Lead.Go], and pass [Lead.Term] to every resource that
// the work modifies.
type Lead struct {
	election *Election
	hold     *recipes.Hold
	since    time.Time

	ctx    context.Context // canceled when the hold ends or the leader resigns
	cancel context.CancelCauseFunc

	mu        sync.Mutex
	working   int // the number of running functions started with Go
	resigning bool
	drained   chan struct{} // closed when resigning and no work is left
}

func newLead(e *Election, hold *recipes.Hold) *Lead {
	l := &Lead{election: e, hold: hold, since: time.Now().UTC(), drained: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancelCause(hold.Context())
	return l
}

// Context returns a context that is canceled when Resign is called or when leadership is lost, before
// another candidate can be elected. [context.Cause] then returns [ErrResigned] or a [*recipes.LostError],
// or [ErrUnhealthy] under [Run].
// The context carries the values of the context passed to Campaign, but not its deadline or cancellation.
func (l *Lead) Context() context.Context { return l.ctx }

// Term returns the fencing token. It is higher than the term of every earlier leader and is never 0. See
// [recipes.Hold.Token].
func (l *Lead) Term() uint64 { return l.hold.Token() }

// Deadline returns the time at which leadership will be lost unless another renewal succeeds.
func (l *Lead) Deadline() time.Time { return l.hold.Deadline() }

// Owner returns the identity that the leader reports to other processes.
func (l *Lead) Owner() recipes.Owner { return l.hold.Owner() }

// Name returns the name of the election.
func (l *Lead) Name() string { return l.election.name }

// SessionID returns the ID of the leader's session.
func (l *Lead) SessionID() string { return l.hold.SessionID() }

// Hold returns the underlying hold, for functions that require one, such as etcd.Guard. To give up
// leadership, call [Lead.Resign]; the hold's Unlock method does not wait for work started with [Lead.Go].
func (l *Lead) Hold() *recipes.Hold { return l.hold }

// Asked returns a channel that receives requests to resign, which are sent with [recipes.Client.Ask] or
// "lockctl ask". The leader decides whether to honor them. See [recipes.Hold.Asked].
func (l *Lead) Asked() <-chan recipes.Request { return l.hold.Asked() }

// Proclaim replaces the value that observers see. It returns nil once the backend has confirmed that the
// value was written during this term.
//
// It returns [recipes.ErrLost] if leadership was lost, [ErrResigned] after Resign, and [recipes.ErrInvalid]
// if value is invalid. After [recipes.ErrUnavailable], observers may see either the old or the new value
// until a later call succeeds.
func (l *Lead) Proclaim(ctx context.Context, value string) error {
	if err := checkValue(value); err != nil {
		return err
	}
	if l.ctx.Err() != nil {
		return fmt.Errorf("election %q: proclaim: %w", l.election.name, context.Cause(l.ctx))
	}
	if err := l.publish(ctx, value); err != nil {
		return fmt.Errorf("election %q: proclaim: %w", l.election.name, err)
	}
	return nil
}

// publish marks the queue entry as the leader's, with the given value.
func (l *Lead) publish(ctx context.Context, value string) error {
	return l.hold.Publish(ctx, candidacy{
		Priority: l.election.priority,
		Lead:     &leadership{Term: l.Term(), Value: value, Since: l.since},
	})
}

// Go calls f in a new goroutine with [Lead.Context]. Unless leadership is lost, no other candidate is
// elected until f returns. If the term has already ended, Go returns false without calling f.
func (l *Lead) Go(f func(ctx context.Context)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.resigning || l.ctx.Err() != nil {
		return false
	}
	l.working++
	go func() { // the caller is responsible for making f return
		defer l.workDone()
		f(l.ctx)
	}()
	return true
}

// workDone records that a function started with Go has returned. If the leader is resigning, the last one releases the
// lock.
func (l *Lead) workDone() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.working--
	if l.resigning && l.working == 0 {
		close(l.drained)
		_ = l.hold.Unlock(canceledContext()) // release in the background
	}
}

// startDrain cancels the context and prevents new work. l.drained is closed once no work is running.
func (l *Lead) startDrain(cause error) {
	l.cancel(cause)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.resigning {
		l.resigning = true
		if l.working == 0 {
			close(l.drained)
		}
	}
}

// Resign gives up leadership. It cancels [Lead.Context], waits for all functions started with [Lead.Go] to
// return, and then removes the queue entry so that the next candidate is elected.
//
// Resign returns nil once the backend has confirmed the removal, and is idempotent. It returns
// [recipes.ErrLost] if leadership was already lost. If ctx is done first, Resign returns the context's error
// and the resignation continues in the background.
func (l *Lead) Resign(ctx context.Context) error {
	l.startDrain(ErrResigned)
	select {
	case <-l.drained:
	default:
		select {
		case <-l.drained:
		case <-ctx.Done():
			return fmt.Errorf("election %q: resign: still the leader until running work returns: %w", l.election.name, ctx.Err())
		}
	}
	if err := l.hold.Unlock(ctx); err != nil {
		return fmt.Errorf("election %q: resign: %w", l.election.name, err)
	}
	return nil
}
