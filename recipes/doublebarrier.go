package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/text/oneline"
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
	rounds   *registerRef[rounds]
	count    int
	template metaTemplate
}

// rounds is the shared state of a double barrier. A member stays in its round for as long as its entry exists.
type rounds struct {
	Count   int      `json:"count"`             // members per round
	Number  uint64   `json:"number"`            // the number of the latest round
	Members []string `json:"members,omitempty"` // the entry IDs of the latest round's members
	Quit    []string `json:"quit,omitempty"`    // the IDs of withdrawn entries
}

// maxMembers is the maximum size of a round. The IDs of all members and withdrawn entries must fit in one register.
const maxMembers = 2000

// UnmarshalJSON rejects values that a double barrier would not have stored.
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
	l, err := c.newLockable(name, nil)
	if err != nil {
		return nil, err
	}
	l.queue.Space = driver.SpaceDoubleBarrier
	state, err := newRegisterRef[rounds](c, driver.SpaceRound, name)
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
	if alreadyHolds(ctx, b.client, b.queue) {
		return nil, fmt.Errorf("double barrier %q: already entered: %w", b.name, ErrDeadlock)
	}
	if err := b.ensureCount(ctx); err != nil {
		return nil, err
	}
	// An entry that may exist must be withdrawn like any other, so wait for the reply even if ctx is done.
	enterCtx, cancel := b.client.withGracePeriod(ctx)
	defer cancel()
	qe, err := b.enter(enterCtx, b.template.encode(time.Now()))
	if err != nil {
		return nil, err
	}
	w := &barrierWaiter{barrier: b, entry: qe, id: qe.snapshot().ID, callerCtx: ctx}
	if err := qe.keepWaiting(context.WithoutCancel(ctx), w.step); err != nil {
		return nil, err
	}
	if w.withdrawErr != nil {
		qe.leave()
		return nil, fmt.Errorf("double barrier %q: gave up waiting for the other members: %w", b.name, w.withdrawErr)
	}
	hold, err := qe.grant(ctx)
	if err != nil {
		return nil, err
	}
	return &Crossing{barrier: b, hold: hold, members: setOf(w.members)}, nil
}

// withGracePeriod returns a context that is canceled CloseTimeout after ctx is done.
func (c *Client) withGracePeriod(ctx context.Context) (context.Context, context.CancelFunc) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		retry.Sleep(graceCtx, c.opts.CloseTimeout)
		cancel()
	})
	return graceCtx, func() { stop(); cancel() }
}

// ensureCount stores the member count if there is none, and otherwise checks that the stored count matches.
func (b *DoubleBarrier) ensureCount(ctx context.Context) error {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		stored, err := asRegister(b.rounds).Get(ctx)
		if err != nil {
			return err
		}
		if stored.Version != 0 {
			return b.checkCount(stored.Value)
		}
		_, err = asRegister(b.rounds).CompareAndSwap(ctx, 0, rounds{Count: b.count})
		if !errors.Is(err, ErrConflict) && (!errors.Is(err, errOutcomeUnknown) || ctx.Err() != nil) {
			return err // no other client wrote first
		}
	}
}

func (b *DoubleBarrier) checkCount(r rounds) error {
	if r.Count != b.count {
		return fmt.Errorf("double barrier %q: %w: the member count is %d, not %d", b.name, ErrConflict, r.Count, b.count)
	}
	return nil
}

// entries lists the entries of the current round's members and of the waiters.
// The result is at least as recent as the client's last read of the state.
func (b *DoubleBarrier) entries(ctx context.Context, s *session) ([]driver.Surveyed, error) {
	return s.queues.surveyor.Survey(ctx, b.queue)
}

// awaitMember blocks until a member's entry changes or is removed.
func (b *DoubleBarrier) awaitMember(ctx context.Context, s *session, member driver.Surveyed) error {
	entry, err := s.readSurveyed(ctx, b.queue, member)
	if entry == nil {
		return err
	}
	return s.queues.Await(ctx, *entry)
}

// A barrierWaiter holds the state of one Enter call.
type barrierWaiter struct {
	barrier     *DoubleBarrier
	entry       *queueEntry
	id          string          // the ID of entry
	callerCtx   context.Context // limits the wait
	members     []string        // set once a round that includes the caller has started
	withdrawErr error           // set once the caller has withdrawn
}

// step is the step function for keepWaiting. It checks whether the round has started, starts it if enough members
// have arrived, and otherwise blocks until something changes.
//
// It reads the state before the queue, and a withdrawing member writes the state before it leaves the queue. An
// attempt to start a round with a withdrawn entry therefore fails its compare-and-swap.
func (w *barrierWaiter) step(ctx context.Context) (bool, error) {
	b := w.barrier
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.callerCtx, cancel)()
	old, state, err := asRegister(b.rounds).read(waitCtx)
	if err == nil && state.Version == 0 { // the state was removed in the meantime
		return false, b.ensureCount(waitCtx)
	}
	if err == nil {
		err = b.checkCount(state.Value)
	}
	begun := slices.Contains(state.Value.Members, w.id)
	var entries []driver.Surveyed
	if err == nil && !begun {
		entries, err = b.entries(waitCtx, w.entry.session)
	}
	switch {
	case w.callerCtx.Err() != nil:
		return w.withdraw(ctx)
	case err != nil:
		return false, err
	case begun:
		w.members = state.Value.Members
		return true, nil
	}
	groups := state.Value.classify(entries)
	switch {
	case !slices.Contains(groups.all, w.id):
		return false, driver.ErrGone
	case groups.member != nil: // wait for the current round to end
		err = b.awaitMember(waitCtx, w.entry.session, *groups.member)
	case len(groups.waiting) >= b.count:
		next := rounds{Count: b.count, Number: state.Value.Number + 1, Members: groups.waiting[:b.count], Quit: groups.withdrawn}
		if _, _, err = asRegister(b.rounds).write(waitCtx, old, next); errors.Is(err, ErrConflict) {
			err = nil // another member wrote first; reread
		}
	default:
		err = w.entry.session.queues.Await(waitCtx, old)
	}
	if w.callerCtx.Err() != nil {
		return w.withdraw(ctx)
	}
	return false, err
}

// withdraw marks the entry as withdrawn, unless a round that includes it has already started.
func (w *barrierWaiter) withdraw(ctx context.Context) (bool, error) {
	b, id := w.barrier, w.id
	ctx, cancel := context.WithTimeout(ctx, b.client.opts.CloseTimeout)
	defer cancel()
	state, err := asRegister(b.rounds).Update(ctx, func(r rounds) (rounds, error) {
		if slices.Contains(r.Members, id) {
			return r, errNothingToDo
		}
		entries, err := b.entries(ctx, w.entry.session) // read after the state, so any withdrawn entry that is missing has left
		if err != nil {
			return r, err
		}
		r.Count, r.Quit = b.count, append(r.classify(entries).withdrawn, id)
		return r, nil
	})
	switch {
	case errors.Is(err, errNothingToDo):
		w.members = state.Value.Members
	case err != nil:
		w.withdrawErr = errdetail.Errorf(ErrUnavailable, "%w: %w", w.callerCtx.Err(), err)
	default:
		w.withdrawErr = w.callerCtx.Err()
	}
	return true, nil
}

// roundEntries groups the entry IDs of a double barrier by their relation to the latest round.
type roundEntries struct {
	all       []string
	waiting   []string         // waiting for the next round, in order
	withdrawn []string         // withdrawn, but not removed yet
	member    *driver.Surveyed // any member of the round, or nil
}

func (r rounds) classify(entries []driver.Surveyed) (l roundEntries) {
	members, quit := setOf(r.Members), setOf(r.Quit)
	for i, e := range entries {
		l.all = append(l.all, e.ID)
		switch {
		case members[e.ID]:
			l.member = &entries[i]
		case quit[e.ID]:
			l.withdrawn = append(l.withdrawn, e.ID)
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
	members map[string]bool // the entry IDs of the round
}

// Context returns a context that is canceled when Leave is called or the member's session is lost. Other
// members treat a lost session as the member having left. See [Hold.Context].
func (c *Crossing) Context() context.Context { return c.hold.Context() }

// Deadline returns the time at which the member's session will be lost unless a renewal succeeds.
func (c *Crossing) Deadline() time.Time { return c.hold.Deadline() }

// Leave leaves the round and blocks until all other members have left or crashed. While the backend is
// unreachable, it continues, and warns as described for [WithWarnings].
//
// If ctx is done first, Leave returns the context's error. The member still leaves, in the background if
// necessary, and you can call Leave again to resume waiting. If the member's session was lost, Leave still
// waits for the other members and then returns [ErrLost].
func (c *Crossing) Leave(ctx context.Context) error {
	leaveErr := c.hold.Unlock(ctx)
	if leaveErr != nil && !errors.Is(leaveErr, ErrLost) {
		return leaveErr
	}
	if leaveErr == nil && c.awaitOthers(ctx) {
		return nil
	}
	b := c.barrier
	var queue []Entry
	synced, status := false, b.client.newWatchStatus(ctx, fmt.Sprintf("double barrier %q", b.name))
	for change, err := range b.client.watchQueues(ctx, b.scope(), status) {
		if err != nil {
			return oneline.Join(leaveErr, fmt.Errorf("double barrier %q: %w", b.name, err))
		}
		switch change.Kind {
		case ObjectChanged:
			queue = change.Object.Entries
		case WatchSynced:
			synced = true
		}
		if synced && !slices.ContainsFunc(queue, func(e Entry) bool { return c.members[e.ID] }) {
			return leaveErr
		}
	}
	return oneline.Join(leaveErr, fmt.Errorf("double barrier %q: gave up waiting for the other members to leave: %w", b.name, ctx.Err()))
}

// awaitOthers waits for the remaining members, using the caller's session. This is faster than watching the
// queue, because etcd delays the events of a new watch by up to 100 ms. It returns false if it fails, for example
// because the session has ended.
//
// It waits for a random member each time. In whatever order n members leave, it then wakes up about log n times.
func (c *Crossing) awaitOthers(ctx context.Context) bool {
	s := c.hold.entry.session
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	for {
		entries, err := c.barrier.entries(ctx, s)
		if err != nil {
			return false
		}
		entries = slices.DeleteFunc(entries, func(e driver.Surveyed) bool { return !c.members[e.ID] })
		if len(entries) == 0 {
			return true
		}
		if err := c.barrier.awaitMember(ctx, s, entries[rand.N(len(entries))]); err != nil {
			return false
		}
	}
}
