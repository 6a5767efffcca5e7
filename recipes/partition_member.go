package recipes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A partition consists of a Group of members and one wait queue per shard. There is no coordinator: each member computes
// the same assignment from the member list (partition_shares.go), and then acts on each shard:
//
//   - If the shard is assigned to it, the member joins the shard's queue, and starts the work at the front.
//   - If it holds another member's shard, it waits for Settle and for that member to join the queue. It then stops the
//     work and leaves the queue.
//   - If it is only waiting for another member's shard, it leaves the queue.
//
// The queues provide mutual exclusion even while the members disagree about the assignment.

const (
	// maxConcurrentRequests limits a member's in-flight requests to acquire and release shards. It does not limit
	// the number of shards that the member waits for.
	maxConcurrentRequests = 32
	// maxConcurrentMoves limits how many of a member's shards are idle because of a handoff. Work on the other
	// shards continues until their turn.
	maxConcurrentMoves = 32
)

// errReassigned is the cause with which work on a shard is canceled when the shard moves to another member.
var errReassigned = fmt.Errorf("the shard was reassigned to another member: %w", context.Canceled)

// memberMeta is the value that a member publishes in its membership entry and in its shard entries.
type memberMeta struct {
	Member  string `json:"member"`
	Shards  int    `json:"shards"`            // the shard count that the member uses
	Weight  int    `json:"weight,omitempty"`  // set only in the membership entry
	Leaving bool   `json:"leaving,omitempty"` // the member accepts no more shards
	Even    bool   `json:"even,omitempty"`    // the member supports even assignment
	Has     []int  `json:"has,omitempty"`     // the shards that the member owns
	// Had lists the shards in Has that were taken over from departed members, keyed by member name.
	Had map[string][]int `json:"had,omitempty"`
}

// decodeMemberMeta decodes a published value. ok is false if no member could have written it. All members must
// ignore the same values, so any value that an earlier version allowed must remain valid.
func decodeMemberMeta(published json.RawMessage) (n memberMeta, ok bool) {
	if json.Unmarshal(published, &n) != nil || !n.valid() {
		return memberMeta{}, false
	}
	return n, true
}

// valid reports whether a member could have written n.
func (n *memberMeta) valid() bool {
	if n.Member == "" || textProblem(n.Member, maxText) != "" || n.Shards < 1 || n.Shards > maxShards || n.Weight < 0 || n.Weight > maxWeight {
		return false
	}
	if len(n.Had) > maxDeparted || !n.validShards(n.Has) {
		return false
	}
	for _, had := range n.Had {
		if !n.validShards(had) {
			return false
		}
	}
	return true
}

// validShards reports whether shards is strictly increasing and within the shard count.
func (n *memberMeta) validShards(shards []int) bool {
	last := -1
	for _, shard := range shards {
		if shard <= last {
			return false
		}
		last = shard
	}
	return last < n.Shards
}

// A shardWork is the function passed to Partition.Run.
type shardWork func(ctx context.Context, shard *Shard) error

// A partitionMember holds the state of a Run call for the duration of one membership. The goroutine that calls run
// owns all of the state, and workers only read it.
type partitionMember struct {
	partition     *Partition
	work          shardWork
	meta          memberMeta
	membership    *Membership
	shardTemplate metaTemplate  // the metadata of the member's shard entries
	requestSem    chan struct{} // see maxConcurrentRequests
	moveSem       chan struct{} // see maxConcurrentMoves

	startAt      time.Time         // when the member starts requesting shards
	seen         bool              // the watch has reported the member's own entry
	missing      bool              // the entry has since disappeared from the watch
	agreed       bool              // all earlier members use the same shard count
	hasPeers     bool              // there are other members that are not leaving
	updates      chan memberMeta   // the next metadata to publish
	changedAt    time.Time         // when the assignment diverged from meta.Has; zero while they match
	names        map[string]int    // the members that accept shards
	departed     []string          // the names of former members, oldest first
	formerOwners []string          // by shard: the most recent owner that departed
	owners       []string          // by shard: the name of the assigned member
	published    []bool            // by shard: the assigned member has published its ownership
	mine         []bool            // by shard: assigned to this member
	workers      []*shardWorker    // by shard; nil if there is none
	running      int               // the number of workers
	finished     chan *shardWorker // receives each worker just before it exits
	background   sync.WaitGroup    // the handoff goroutines and writeUpdates
}

func newPartitionMember(p *Partition) *partitionMember {
	return &partitionMember{
		partition: p, meta: memberMeta{Member: p.opts.Member, Shards: p.shards, Weight: p.opts.Weight, Even: true},
		requestSem: make(chan struct{}, maxConcurrentRequests), moveSem: make(chan struct{}, maxConcurrentMoves),
		updates: make(chan memberMeta, 1), finished: make(chan *shardWorker),
		formerOwners: make([]string, p.shards), owners: make([]string, p.shards),
		published: make([]bool, p.shards), mine: make([]bool, p.shards), workers: make([]*shardWorker, p.shards),
	}
}

// join joins the partition's group as a new member.
func (p *Partition) join(ctx context.Context, work shardWork) (*partitionMember, error) {
	m := newPartitionMember(p)
	m.work = work
	if m.meta.Member == "" {
		m.meta.Member = rand.Text()
	}
	published, err := encodePublished("PartitionOptions.Member", memberMeta{Member: m.meta.Member, Shards: p.shards})
	if err != nil {
		return nil, err
	}
	m.shardTemplate = newTemplate(kindShard, "", p.client.opts.Owner).withPublished(published)
	m.membership, err = p.group.Join(ctx, m.meta)
	if err != nil {
		return nil, err
	}
	m.startAt = time.Now().Add(p.opts.Settle / 2)
	return m, nil
}

// A memberUpdate is a result from the membership watch.
type memberUpdate struct {
	members []Member
	err     error
}

// run works on the member's shards until ctx is done, the membership is lost or an error occurs. It returns after
// all work has stopped.
func (m *partitionMember) run(ctx context.Context) error {
	watchCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	updates := make(chan memberUpdate)
	var watch sync.WaitGroup
	watch.Go(func() {
		for members, err := range m.partition.group.watch(watchCtx, fmt.Sprintf("partition %q", m.partition.name)) {
			select {
			case updates <- memberUpdate{members, err}:
			case <-watchCtx.Done():
				return
			}
		}
	})
	writeCtx, stopWriting := context.WithCancel(watchCtx)
	defer stopWriting()
	m.background.Go(func() { m.writeUpdates(writeCtx) })
	err := m.loop(ctx, updates)
	if leaveErr := m.shutdown(ctx, err, updates, stopWriting); err == nil {
		err = leaveErr
	}
	stop()
	watch.Wait()
	return err
}

// loop keeps the member's workers in sync with its assignment. It returns nil when ctx is done.
func (m *partitionMember) loop(ctx context.Context, updates <-chan memberUpdate) error {
	check := time.NewTimer(maxIdleWait)
	defer check.Stop()
	for {
		var err error
		select {
		case u := <-updates:
			if err = u.err; err == nil {
				err = m.observe(u.members)
			}
		case w := <-m.finished:
			m.removeWorker(w)
			err = w.err
		case <-check.C:
		case <-m.membership.Context().Done():
		case <-ctx.Done():
			return nil
		}
		switch {
		case m.membership.Context().Err() != nil:
			return context.Cause(m.membership.Context())
		case err != nil:
			return err
		case m.missing:
			if err := m.checkMembership(ctx); err != nil {
				return err
			}
		}
		now := time.Now()
		next := min(m.reconcile(ctx, now), m.publishShards(now))
		if m.missing {
			next = min(next, retry.DefaultMax)
		}
		check.Reset(next)
	}
}

// checkMembership asks the store whether the membership was lost, and returns the reason if so.
func (m *partitionMember) checkMembership(ctx context.Context) error {
	hold := m.membership.hold
	ctx, cancel := context.WithTimeout(ctx, hold.entry.session.ttl()/renewDivisor)
	defer cancel()
	_, lost := hold.entry.confirmLoss(ctx)
	return lost
}

// observe recomputes the assignment from a list of members.
//
// A member requests shards only after it has seen that all earlier members, in join order, use the same shard
// count. That is sufficient for agreement. No member can join ahead of it later, a list that includes a member also
// includes all earlier members that remain, and a member remains until its work has stopped. Of any two shard
// owners, the later one has therefore seen the earlier one.
//
// If the first member uses a different count, observe returns ErrConflict. If a member in between does, this member
// waits for that one to be rejected.
func (m *partitionMember) observe(members []Member) error {
	var present []memberMeta // the members that use the same shard count
	var first memberMeta     // the earliest member, whatever its count
	own, mismatched := -1, 0 // the index in present, and the number of earlier members with another count
	for _, o := range members {
		n, ok := decodeMemberMeta(o.Meta)
		if !ok {
			continue
		}
		if first.Shards == 0 {
			first = n
		}
		switch {
		case n.Shards == m.meta.Shards:
			if o.ID == m.membership.ID() {
				own = len(present)
			}
			present = append(present, n)
		case own < 0:
			mismatched++
		}
	}
	switch {
	case own < 0:
		m.missing = m.seen // otherwise the watch has not caught up yet
		return nil
	}
	m.seen, m.missing = true, false
	m.agreed = m.agreed || mismatched == 0
	switch {
	case m.agreed:
		m.reassign(present, own)
	case first.Shards != m.meta.Shards:
		return fmt.Errorf("%w: existing members use %d shards, not %d", ErrConflict, first.Shards, m.meta.Shards)
	}
	return nil
}

// reconcile requests the shards that are assigned to the member, and hands off those that have been assigned to
// another member for long enough. It returns the time until it should be called again.
func (m *partitionMember) reconcile(ctx context.Context, now time.Time) time.Duration {
	next := maxIdleWait
	untilStart := m.startAt.Sub(now)
	if untilStart > 0 {
		next = untilStart
	}
	for shard, mine := range m.mine {
		w := m.workers[shard]
		switch {
		case w == nil:
			if mine && untilStart <= 0 {
				m.startWorker(ctx, shard)
			}
		case w.ctx.Err() != nil: // the shard is requested again after this worker exits
		case mine:
			w.keep()
		case !w.owned.Load():
			w.cancel(errReassigned)
		default:
			next = min(next, w.handOffWhenSettled(m.owners[shard], now))
		}
	}
	return next
}

// startWorker starts a goroutine that acquires a shard and works on it.
func (m *partitionMember) startWorker(ctx context.Context, shard int) {
	w := &shardWorker{member: m, shard: shard, done: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	m.workers[shard] = w
	m.running++
	go w.run() // stopWorkers waits for it
}

func (m *partitionMember) removeWorker(w *shardWorker) {
	m.workers[w.shard] = nil
	m.running--
}

// shutdown releases all shards and leaves the group. It first announces that the member is leaving, so that other
// members request its shards. It stays in the group until all work has stopped, so that no member with a different
// shard count can acquire shards in the meantime.
func (m *partitionMember) shutdown(ctx context.Context, cause error, updates <-chan memberUpdate, stopWriting func()) error {
	if m.running > 0 {
		m.meta.Leaving, m.meta.Has, m.meta.Had = true, nil, nil
		m.queueUpdate() // if the write fails, other members find out when this one leaves
	}
	m.stopWorkers(ctx, cause, updates)
	stopWriting()
	m.background.Wait()
	leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.partition.client.opts.CloseTimeout)
	defer cancel()
	return m.membership.Leave(leave)
}

// stopWorkers stops all workers and waits for them. In a graceful shutdown with other members present, work on each
// shard continues for a limited time, until another member is waiting for that shard.
func (m *partitionMember) stopWorkers(ctx context.Context, cause error, updates <-chan memberUpdate) {
	limit := time.NewTimer(min(m.partition.opts.Settle, m.partition.client.opts.CloseTimeout))
	defer limit.Stop()
	graceful := cause == nil && m.hasPeers
	if cause == nil {
		cause = context.Cause(ctx)
	}
	for _, w := range m.workers {
		switch {
		case w == nil:
		case graceful && w.owned.Load():
			w.handOff("", cause)
		default:
			w.cancel(cause)
		}
	}
	for m.running > 0 {
		select {
		case w := <-m.finished:
			m.removeWorker(w)
			continue
		case u := <-updates:
			if u.err == nil && m.observe(u.members) == nil && m.hasPeers {
				continue
			}
		case <-limit.C:
		}
		for _, w := range m.workers {
			if w != nil {
				w.cancel(cause)
			}
		}
	}
}
