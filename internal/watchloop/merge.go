package watchloop

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A WatchFunc has the contract of [driver.Store.Watch].
type WatchFunc func(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error

// errStartOver ends all parts of a merged watch, because the sink needs a new snapshot.
var errStartOver = errors.New("a part of the watch has started over")

// Merge watches scopes that do not overlap, as if they were one. Changes in different scopes can be reported out of order.
func Merge(ctx context.Context, scopes []driver.Scope, watch WatchFunc, sink func(driver.Event)) error {
	if len(scopes) == 1 {
		return watch(ctx, scopes[0], sink)
	}
	for {
		attempt, cancel := context.WithCancelCause(ctx)
		m := &merger{ctx: attempt, cancel: cancel, sink: sink, pending: len(scopes)}
		var parts sync.WaitGroup
		for _, scope := range scopes {
			p := new(part)
			parts.Go(func() { cancel(watch(attempt, scope, func(ev driver.Event) { m.handle(p, ev) })) })
		}
		parts.Wait()
		if err := cmp.Or(ctx.Err(), context.Cause(attempt)); !errors.Is(err, errStartOver) {
			return err
		}
	}
}

// A merger is one attempt of Merge.
type merger struct {
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu      sync.Mutex // serializes the calls of sink
	sink    func(driver.Event)
	started bool // sink has received Reset
	pending int  // the parts that have not synced
	broken  bool // a part that had synced is lost, so this attempt will never be current
}

// A part is the state of one scope.
type part struct {
	synced bool
	listed []driver.Entry // the keys of its unfinished snapshot
}

func (m *merger) handle(p *part, ev driver.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.ctx.Err() != nil:
	case ev.Type == driver.Reset:
		m.reset(p)
	case ev.Type == driver.Synced:
		p.synced, p.listed = true, nil
		m.pending--
		if m.pending == 0 && !m.broken {
			m.sink(ev)
		}
	default:
		m.broken = m.broken || ev.Type == driver.Lost && p.synced
		if ev.Type == driver.Put && !p.synced {
			p.listed = append(p.listed, driver.Entry{Queue: ev.Entry.Queue, ID: ev.Entry.ID})
		}
		m.sink(ev)
	}
}

// reset handles the start of a part's snapshot. An unfinished one is withdrawn instead of restarting all parts, because a driver
// may abandon its first snapshot every time.
func (m *merger) reset(p *part) {
	switch {
	case p.synced:
		m.cancel(errStartOver)
	case !m.started:
		m.started = true
		m.sink(driver.Event{Type: driver.Reset})
	}
	for _, e := range p.listed {
		m.sink(driver.Event{Type: driver.Delete, Entry: e})
	}
	p.listed = nil
}
