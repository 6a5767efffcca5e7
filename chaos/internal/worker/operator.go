package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// Operators act only occasionally, so holds of the seized mutex must be long enough for them to find a holder.
const (
	minOperatorPause = 200 * time.Millisecond
	maxOperatorPause = time.Second
	maxSeizedHold    = 300 * time.Millisecond
)

// holdSeized holds the mutex that operators act on. It releases the mutex early if it receives a release request.
func (l *loop) holdSeized(ctx context.Context, m *recipes.Mutex) {
	l.hold(ctx, history.Event{Kind: history.Seized, Name: m.Name()}, m.Lock, func(hold *recipes.Hold, e history.Event) {
		l.fencedWrite(hold.Context(), e)
		workCtx, done := context.WithTimeout(hold.Context(), time.Duration(1+l.rand.Int64N(int64(maxSeizedHold))))
		defer done()
		select {
		case <-workCtx.Done():
		case <-hold.Asked():
		}
	})
}

// operate inspects a lock, and then either sends a release request or breaks a holder's or waiter's entry.
func (l *loop) operate(ctx context.Context, spec Loop) {
	l.pause(ctx, minOperatorPause, maxOperatorPause)
	name, client := spec.Name, l.client
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Operator, Name: name})
	defer cancel()
	if spec.Redial {
		var err error
		if client, err = l.dialer.Redial(waitCtx); err != nil {
			l.recordFailure(ctx, e, err)
			return
		}
		defer l.closeRedialed(client)
	}
	lock, err := client.Inspect(waitCtx, name)
	if n := len(lock.Entries); err == nil && n > 0 && !l.calm.Load() {
		entry := lock.Entries[l.rand.IntN(n)]
		if l.oneIn(2) {
			entry = lock.Entries[0]
		}
		e.Type = history.Asking
		if l.oneIn(2) {
			l.log.Add(e)
			err = client.Ask(waitCtx, name, l.reasonOf(e))
		} else {
			err = l.breakEntry(waitCtx, client, &e, entry)
		}
	}
	l.recordOperation(ctx, e, err)
}

// reasonOf returns the reason for an operator's action, by which the checks identify it.
func (l *loop) reasonOf(e history.Event) string { return fmt.Sprintf("%s/%d", l.config.Proc, e.Op) }

func (l *loop) breakEntry(ctx context.Context, client *recipes.Client, e *history.Event, entry recipes.Entry) error {
	e.Type, e.Token, e.ID = history.Breaking, entry.Token, entry.Owner.Label
	breakEntry := client.Break
	if l.oneIn(3) {
		e.Via, breakEntry = history.ViaNow, client.BreakNow
	}
	l.log.Add(*e)
	return breakEntry(ctx, e.Name, entry, l.reasonOf(*e))
}

// EndHold does what a cleanup step or an operator does to the detached hold under which work has started: it cancels the
// hold's ID, or breaks the hold.
func (p *Process) EndHold(ctx context.Context, work history.Event) {
	l := newLoop(p, Loop{Kind: history.Operator, Name: work.Name}, int(p.ops.Add(1)))
	if work.ID != "" && l.oneIn(2) {
		var client detacher = p.client
		if work.Via == history.ViaDetachedLease {
			client = p.leases
		}
		if err := l.cancelID(ctx, client, work); err != nil {
			l.errorText(err)
		}
		return
	}
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Operator, Name: work.Name})
	defer cancel()
	lock, err := p.client.Inspect(waitCtx, work.Name)
	if len(lock.Entries) > 0 && lock.Entries[0].Token == work.Token {
		err = l.breakEntry(waitCtx, p.client, &e, lock.Entries[0])
	}
	l.recordOperation(ctx, e, err)
}

func (l *loop) recordOperation(ctx context.Context, e history.Event, err error) {
	if errors.Is(err, recipes.ErrConflict) { // the entry was already gone
		e.Token, err = 0, nil
	}
	if err != nil {
		l.recordFailure(ctx, e, err)
		return
	}
	e.Type = history.Granted
	l.log.Add(e)
}
