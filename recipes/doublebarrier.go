package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A DoubleBarrier makes a fixed number of members start and finish a round of work together. Enter blocks
// until that many members have arrived, and Leave blocks until all of them have left. The barrier can be
// reused for any number of rounds. A DoubleBarrier is safe for concurrent use.
//
// # Guarantees
//
//   - A round starts when the required number of members are present at the same time, and it admits exactly
//     that many, in arrival order. Additional members wait until the current round has ended, and then join
//     the next round.
//   - A member that withdraws in time or crashes is not counted, so the round waits for a replacement. If a
//     round starts while a member is withdrawing, either the member is in the round and its Enter succeeds,
//     or the member is not counted.
//   - A member that crashes during a round counts as having left.
//
// # Non-guarantees
//
//   - A member that loses its session just as a round starts may still be counted, and is then treated as
//     having left. The same applies to a member that withdraws while the backend is not responding.
//
// # Costs
//
// Entering costs one commit per member, plus one per round. The start of a round wakes all of its members.
// Withdrawing costs one write, which wakes the waiting members.
type DoubleBarrier struct {
	lockable
	rounds *Register[rounds]
	count  int
	note   template
}

// rounds is what all agree on. The members of a round are in it for as long as
// their entries exist.
type rounds struct {
	Count   int      `json:"count"`             // of members in a round
	Number  uint64   `json:"number"`            // of the latest round
	Members []string `json:"members,omitempty"` // of the latest round, by their entries
	Quit    []string `json:"quit,omitempty"`    // entries that don't count any more
}

// maxMembers is as many as a round can have: their entries' names, and those of who gave
// up, are one value of the service.
const maxMembers = 2000

// UnmarshalJSON refuses what no double barrier has stored.
func (r *rounds) UnmarshalJSON(data []byte) error {
	type plain rounds
	if err := json.Unmarshal(data, (*plain)(r)); err != nil {
		return err
	}
	if r.Count < 1 || r.Count > maxMembers || len(r.Members) > maxMembers {
		return fmt.Errorf("invalid round with %d of %d members", len(r.Members), r.Count)
	}
	return nil
}

// DoubleBarrier returns the double barrier with the given name for count members, without contacting the
// backend. Names follow the rules of [Client.Mutex]. It returns [ErrInvalid] if the name is invalid or count
// is not between 1 and 2000.
func (c *Client) DoubleBarrier(name string, count int) (*DoubleBarrier, error) {
	if count < 1 || count > maxMembers {
		return nil, &InvalidError{Field: "count", Problem: fmt.Sprintf("must be between 1 and %d, not %d", maxMembers, count)}
	}
	l, err := c.lockable(name, nil)
	if err != nil {
		return nil, err
	}
	l.queue.Space = driver.SpaceDoubleBarrier
	state, err := newRegister[rounds](c, driver.SpaceRound, name)
	return &DoubleBarrier{l, state, count, newTemplate(KindDoubleBarrier, "", l.owner)}, err
}

// Name returns the name of the double barrier.
func (b *DoubleBarrier) Name() string { return b.name }

// Enter blocks until a round that includes the caller starts.
//
// If ctx is done first, Enter withdraws and returns the context's error. Withdrawing takes up to two
// requests, each limited by CloseTimeout. If the round starts before the withdrawal takes effect, Enter
// succeeds and the caller is in the round.
//
// Enter can also return:
//
//   - [ErrConflict] if other members use a different count
//   - [ErrLost] if the session ends
//   - [ErrUnavailable] if no session can be opened, or together with the context's error if the backend did
//     not confirm the withdrawal
//   - [ErrDeadlock] if ctx is derived from a [Crossing] of the same barrier
//   - [ErrDenied] or [ErrClosed]
func (b *DoubleBarrier) Enter(ctx context.Context) (*Crossing, error) {
	if holdsAlready(ctx, b.client, b.queue) {
		return nil, fmt.Errorf("double barrier %q: already entered: %w", b.name, ErrDeadlock)
	}
	if err := b.agree(ctx); err != nil {
		return nil, err
	}
	// An entry that may exist must be withdrawn like any other, so the reply is
	// waited for.
	patient, cancel := b.client.patient(ctx)
	defer cancel()
	p, err := b.enter(patient, b.note.at(time.Now()))
	if err != nil {
		return nil, err
	}
	e := &entrant{barrier: b, place: p, id: p.own().ID, caller: ctx}
	if err := p.keepWaiting(context.WithoutCancel(ctx), e.step); err != nil {
		return nil, err
	}
	if e.gaveUp != nil {
		p.leave()
		return nil, fmt.Errorf("double barrier %q: gave up waiting for the other members: %w", b.name, e.gaveUp)
	}
	hold, err := p.grant(ctx)
	if err != nil {
		return nil, err
	}
	return &Crossing{barrier: b, hold: hold, members: e.members}, nil
}

// patient is a context that goes on for CloseTimeout after ctx has ended.
func (c *Client) patient(ctx context.Context) (context.Context, context.CancelFunc) {
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		retry.Sleep(patient, c.opts.CloseTimeout)
		cancel()
	})
	return patient, func() { stop(); cancel() }
}

// agree makes sure that all use the same count.
func (b *DoubleBarrier) agree(ctx context.Context) error {
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		stored, err := b.rounds.Get(ctx)
		if err != nil {
			return err
		}
		if stored.Version != 0 {
			return b.check(stored.Value)
		}
		_, err = b.rounds.CompareAndSwap(ctx, 0, rounds{Count: b.count})
		if !errors.Is(err, ErrConflict) && (!errors.Is(err, errUnsettled) || ctx.Err() != nil) {
			return err // nobody else was first
		}
	}
}

func (b *DoubleBarrier) check(r rounds) error {
	if r.Count != b.count {
		return fmt.Errorf("double barrier %q: %w: the member count is %d, not %d", b.name, ErrConflict, r.Count, b.count)
	}
	return nil
}

// entries lists who is inside or waits.
func (b *DoubleBarrier) entries(ctx context.Context) ([]driver.Entry, error) {
	return b.client.view.List(ctx, b.scope())
}

// An entrant waits for a round to begin.
type entrant struct {
	barrier *DoubleBarrier
	place   *place
	id      string          // of its entry
	caller  context.Context // bounds the waiting
	members []string        // of the round that it is in
	gaveUp  error
}

// step looks whether the round has begun, begins it if all are there, and
// otherwise waits for something to change.
//
// The state is read before the queue. Who gives up writes the state before it
// leaves the queue; so whoever begins a round with an entry that was given up
// fails to write it.
func (e *entrant) step(ctx context.Context) (bool, error) {
	b := e.barrier
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.caller, cancel)()
	old, state, err := b.rounds.read(waiting)
	if err == nil && state.Version == 0 { // it was removed since
		return false, b.agree(waiting)
	}
	if err == nil {
		err = b.check(state.Value)
	}
	begun := slices.Contains(state.Value.Members, e.id)
	var entries []driver.Entry
	if err == nil && !begun {
		entries, err = b.entries(waiting)
	}
	switch {
	case e.caller.Err() != nil:
		return e.withdraw(ctx)
	case err != nil:
		return false, err
	case begun:
		e.members = state.Value.Members
		return true, nil
	}
	line := state.Value.line(entries)
	switch {
	case !slices.Contains(line.all, e.id):
		return false, driver.ErrGone
	case line.inside != nil: // late for this round
		err = e.place.session.queues.Await(waiting, *line.inside)
	case len(line.waiting) >= b.count:
		next := rounds{Count: b.count, Number: state.Value.Number + 1, Members: line.waiting[:b.count], Quit: line.quit}
		if _, _, err = b.rounds.write(waiting, old, next); errors.Is(err, ErrConflict) {
			err = nil // another has written: look what
		}
	default:
		err = e.place.session.queues.Await(waiting, old)
	}
	if e.caller.Err() != nil {
		return e.withdraw(ctx)
	}
	return false, err
}

// withdraw gives up, unless the round has begun with this entry.
func (e *entrant) withdraw(ctx context.Context) (bool, error) {
	b, id := e.barrier, e.id
	ctx, cancel := context.WithTimeout(ctx, b.client.opts.CloseTimeout)
	defer cancel()
	state, err := b.rounds.Update(ctx, func(r rounds) (rounds, error) {
		if slices.Contains(r.Members, id) {
			return r, errNothingToDo
		}
		entries, err := b.entries(ctx) // after the state: who quit and is not there now has left
		if err != nil {
			return r, err
		}
		r.Count, r.Quit = b.count, append(r.line(entries).quit, id)
		return r, nil
	})
	switch {
	case errors.Is(err, errNothingToDo):
		e.members = state.Value.Members
	case err != nil:
		e.gaveUp = fmt.Errorf("%w: %w: %w", ErrUnavailable, e.caller.Err(), err)
	default:
		e.gaveUp = e.caller.Err()
	}
	return true, nil
}

// line is how the entries stand to a round, by their IDs.
type line struct {
	all     []string
	waiting []string      // in order, for the next round
	quit    []string      // gave up, and are still there
	inside  *driver.Entry // one that is in the round, or nil
}

func (r rounds) line(entries []driver.Entry) (l line) {
	members, quit := setOf(r.Members), setOf(r.Quit)
	for i, e := range entries {
		l.all = append(l.all, e.ID)
		switch {
		case members[e.ID]:
			l.inside = &entries[i]
		case quit[e.ID]:
			l.quit = append(l.quit, e.ID)
		default:
			l.waiting = append(l.waiting, e.ID)
		}
	}
	return l
}

func setOf(ids []string) map[string]bool {
	set := make(map[string]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// A Crossing represents one member's participation in a round of a [DoubleBarrier], from Enter to Leave. The
// zero value is not usable. A Crossing is safe for concurrent use.
type Crossing struct {
	barrier *DoubleBarrier
	hold    *Hold
	members []string // of the round
}

// Context returns a context that is canceled when Leave is called or the member's session is lost. Other
// members treat a lost session as the member having left. See [Hold.Context].
func (c *Crossing) Context() context.Context { return c.hold.Context() }

// Deadline returns the time at which the member's session will be lost unless a renewal succeeds.
func (c *Crossing) Deadline() time.Time { return c.hold.Deadline() }

// Leave leaves the round and blocks until all other members have left or crashed. It keeps waiting while the
// backend is unreachable.
//
// If ctx is done first, Leave returns the context's error. The member still leaves, in the background if
// necessary, and you can call Leave again to resume waiting. If the member's session was lost, Leave still
// waits for the other members and then returns [ErrLost].
func (c *Crossing) Leave(ctx context.Context) error {
	left := c.hold.Unlock(ctx)
	if left != nil && !errors.Is(left, ErrLost) {
		return left
	}
	if left == nil && c.awaitOthers(ctx) {
		return nil
	}
	b := c.barrier
	var queue []Entry
	synced := false
	for change, err := range b.client.watchQueues(ctx, b.scope()) {
		if err != nil {
			return oneline.Join(left, fmt.Errorf("double barrier %q: %w", b.name, err))
		}
		switch change.Kind {
		case ObjectChanged:
			queue = change.Object.Entries
		case WatchSynced:
			synced = true
		}
		if synced && !slices.ContainsFunc(queue, func(e Entry) bool { return c.inside(e.ID) }) {
			return left
		}
	}
	return oneline.Join(left, fmt.Errorf("double barrier %q: gave up waiting for the other members to leave: %w", b.name, ctx.Err()))
}

// inside reports whether an entry is in the round.
func (c *Crossing) inside(id string) bool { return slices.Contains(c.members, id) }

// awaitOthers waits for those who are inside, one after the other, by the member's
// session. That is sooner than a watch of the queue, which etcd serves late in its first
// tenth of a second. It reports false if it can't tell, such as without a session.
func (c *Crossing) awaitOthers(ctx context.Context) bool {
	s := c.hold.place.session
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	for {
		entries, err := c.barrier.entries(ctx)
		if err != nil {
			return false
		}
		i := slices.IndexFunc(entries, func(e driver.Entry) bool { return c.inside(e.ID) })
		if i < 0 {
			return true
		}
		if err := s.queues.Await(ctx, entries[i]); err != nil {
			return false
		}
	}
}
