package recipes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
)

const (
	// requestsAtOnce bounds the requests of a member that are under way, to take shards
	// and to give them up. It does not bound for how many shards it waits.
	requestsAtOnce = 32
	// movesAtOnce bounds how many shards are without work at a time because they are
	// handed over: of many the last are worked on until it is their turn.
	movesAtOnce = 32
)

// errReassigned is the cause of the end of work on a shard that goes to another.
var errReassigned = fmt.Errorf("the shard was reassigned to another member: %w", context.Canceled)

// memberNote is what the entries of a partition publish: those of members, and those
// of members that own or want a shard.
type memberNote struct {
	Member  string `json:"member"`
	Shards  int    `json:"shards"`            // of the partition, as far as the member knows
	Weight  int    `json:"weight,omitempty"`  // with members
	Leaving bool   `json:"leaving,omitempty"` // it wants no shards any more
	Even    bool   `json:"even,omitempty"`    // it can divide shards evenly, which is done when all can
	Has     []int  `json:"has,omitempty"`     // its shards
	// Had is those of them that belonged to members who have gone, by their names.
	Had map[string][]int `json:"had,omitempty"`
}

// readMemberNote reads what an entry publishes. What is not ours gives ok == false: all members must pass
// over the same, so whatever an option has allowed once is ours.
func readMemberNote(published json.RawMessage) (n memberNote, ok bool) {
	if json.Unmarshal(published, &n) != nil || !n.possible() {
		return memberNote{}, false
	}
	return n, true
}

// possible reports whether a member can have written the note.
func (n *memberNote) possible() bool {
	if n.Member == "" || textProblem(n.Member, maxText) != "" || n.Shards < 1 || n.Shards > maxShards || n.Weight < 0 || n.Weight > maxWeight {
		return false
	}
	if len(n.Had) > maxGone || !n.ordered(n.Has) {
		return false
	}
	for _, had := range n.Had {
		if !n.ordered(had) {
			return false
		}
	}
	return true
}

// ordered reports whether these are shards of the partition, in order and each once.
func (n *memberNote) ordered(shards []int) bool {
	last := -1
	for _, shard := range shards {
		if shard <= last {
			return false
		}
		last = shard
	}
	return last < n.Shards
}

// A shardWork is what a member does with each of its shards.
type shardWork func(ctx context.Context, shard *Shard) error

// A partitionMember is a caller of Run from its joining to the end of its session, or
// of the call. The goroutine that calls run has all of it; workers only read.
type partitionMember struct {
	partition  *Partition
	work       shardWork
	note       memberNote
	membership *Membership
	claim      template      // of its entries in the queues of shards
	room       chan struct{} // has a value for each request under way
	turns      chan struct{} // has a value for each shard that is without work

	begin    time.Time         // it asks for shards from here on
	seen     bool              // the membership was seen by the watch
	missing  bool              // and is not any more
	agreed   bool              // on the number of shards
	others   bool              // there are other members, who stay
	notes    chan memberNote   // has what the entry is to say next
	changed  time.Time         // since when it has other shards than note.Has; zero while it has not
	names    map[string]int    // of members who want shards
	gone     []string          // names of those who were there before, the latest last
	former   []string          // by shard: the last owner who went
	owners   []string          // by shard: the name of the member that it is assigned to
	said     []bool            // by shard: the entry of that one says so
	mine     []bool            // by shard: that is this one
	workers  []*shardWorker    // by shard, nil for none
	running  int               // how many there are
	finished chan *shardWorker // those whose goroutines are about to end
	handing  sync.WaitGroup    // goroutines that hand shards over
}

func newPartitionMember(p *Partition) *partitionMember {
	return &partitionMember{
		partition: p, note: memberNote{Member: p.opts.Member, Shards: p.shards, Weight: p.opts.Weight, Even: true},
		room: make(chan struct{}, requestsAtOnce), turns: make(chan struct{}, movesAtOnce),
		notes: make(chan memberNote, 1), finished: make(chan *shardWorker),
		former: make([]string, p.shards), owners: make([]string, p.shards), said: make([]bool, p.shards), mine: make([]bool, p.shards),
		workers: make([]*shardWorker, p.shards),
	}
}

// join makes a member of the caller.
func (p *Partition) join(ctx context.Context, work shardWork) (*partitionMember, error) {
	m := newPartitionMember(p)
	m.work = work
	if m.note.Member == "" {
		m.note.Member = rand.Text()
	}
	shows, err := publication("PartitionOptions.Member", memberNote{Member: m.note.Member, Shards: p.shards})
	if err != nil {
		return nil, err
	}
	m.claim = newTemplate(kindShard, "", p.client.opts.Owner).publishing(shows)
	if m.membership, err = p.group.Join(ctx, m.note); err != nil {
		return nil, err
	}
	m.begin = time.Now().Add(p.opts.Settle / 2)
	return m, nil
}

// A sighting is what the watch of the members shows, or why it has ended.
type sighting struct {
	members []Member
	err     error
}

// run owns shards until ctx ends, the membership is lost or something is wrong, and
// returns when all work has stopped.
func (m *partitionMember) run(ctx context.Context) error {
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	sightings := make(chan sighting)
	var watch sync.WaitGroup
	watch.Go(func() {
		for members, err := range m.partition.group.Watch(watching) {
			select {
			case sightings <- sighting{members, err}:
			case <-watching.Done():
				return
			}
		}
	})
	writing, quiet := context.WithCancel(watching)
	defer quiet()
	m.handing.Go(func() { m.write(writing) })
	err := m.ownAssigned(ctx, sightings)
	if left := m.end(ctx, err, sightings, quiet); err == nil {
		err = left
	}
	stop()
	watch.Wait()
	return err
}

// ownAssigned has the member own what is assigned to it. It returns nil when ctx ends.
func (m *partitionMember) ownAssigned(ctx context.Context, sightings <-chan sighting) error {
	check := time.NewTimer(lookAgain)
	defer check.Stop()
	for {
		var err error
		select {
		case s := <-sightings:
			if err = s.err; err == nil {
				err = m.see(s.members)
			}
		case w := <-m.finished:
			m.forget(w)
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
			if err := m.lookFor(ctx); err != nil {
				return err
			}
		}
		now := time.Now()
		next := min(m.arrange(ctx, now), m.describe(now))
		if m.missing {
			next = min(next, retry.Last)
		}
		check.Reset(next)
	}
}

// lookFor finds out what became of the membership.
func (m *partitionMember) lookFor(ctx context.Context) error {
	hold := m.membership.hold
	ctx, cancel := context.WithTimeout(ctx, hold.place.session.drv.TTL()/renewPart)
	defer cancel()
	_, why := hold.place.whyMissing(ctx)
	return why
}

// see finds out which shards are assigned to the member.
//
// A member asks for shards when it has seen nobody ahead of it, in the order of
// joining, with another number of shards. Nobody can come in ahead of it later. A
// view that shows a member shows all who joined before it and are still there, and a
// member is there until its work has stopped. So of any two who own shards the later
// has seen the earlier, and they agree.
//
// If it is the first in line who has another number, the member is refused. If it is
// one in between, that one will be.
func (m *partitionMember) see(members []Member) error {
	var present []memberNote // who have the same number of shards
	var first memberNote     // of all
	own, others := -1, 0     // the place in present, and how many ahead have another number
	for _, o := range members {
		n, ok := readMemberNote(o.Meta)
		if !ok {
			continue
		}
		if first.Shards == 0 {
			first = n
		}
		switch {
		case n.Shards == m.note.Shards:
			if o.ID == m.membership.ID() {
				own = len(present)
			}
			present = append(present, n)
		case own < 0:
			others++
		}
	}
	switch {
	case own < 0:
		m.missing = m.seen // or else the watch has still to show it
		return nil
	}
	m.seen, m.missing = true, false
	m.agreed = m.agreed || others == 0
	switch {
	case m.agreed:
		m.allot(present, own)
	case first.Shards != m.note.Shards:
		return fmt.Errorf("%w: existing members use %d shards, not %d", ErrConflict, first.Shards, m.note.Shards)
	}
	return nil
}

// arrange asks for the shards that are assigned to the member, and hands over those
// that have been another's for long enough. It returns the time after which there may
// be more to do.
func (m *partitionMember) arrange(ctx context.Context, now time.Time) time.Duration {
	next := lookAgain
	early := m.begin.Sub(now)
	if early > 0 {
		next = early
	}
	for shard, mine := range m.mine {
		w := m.workers[shard]
		switch {
		case w == nil:
			if mine && early <= 0 {
				m.start(ctx, shard)
			}
		case w.ctx.Err() != nil: // it will be asked for when this worker has finished
		case mine:
			w.keep()
		case !w.owned.Load():
			w.cancel(errReassigned)
		default:
			next = min(next, w.pass(m.owners[shard], now))
		}
	}
	return next
}

// start asks for a shard, and then works on it, in a goroutine.
func (m *partitionMember) start(ctx context.Context, shard int) {
	w := &shardWorker{member: m, shard: shard, done: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	m.workers[shard] = w
	m.running++
	go w.run() // ends with its context and the work, which end waits for
}

func (m *partitionMember) forget(w *shardWorker) {
	m.workers[w.shard] = nil
	m.running--
}

// end gives up all shards and leaves. Others are told before that the member is about
// to, so that they wait for its shards; but it stays in line until no work runs, so
// that nobody comes to own shards of another number meanwhile.
func (m *partitionMember) end(ctx context.Context, why error, sightings <-chan sighting, quiet func()) error {
	if m.running > 0 {
		m.note.Leaving, m.note.Has, m.note.Had = true, nil, nil
		m.say() // if it can't be written, they learn of it when the member has left
	}
	m.giveUp(ctx, why, sightings)
	quiet()
	m.handing.Wait()
	leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.partition.client.opts.CloseTimeout)
	defer cancel()
	return m.membership.Leave(leave)
}

// giveUp ends all workers and waits for them. If ctx has ended, and there are others,
// each shard is worked on until another member waits for it, for a while.
func (m *partitionMember) giveUp(ctx context.Context, why error, sightings <-chan sighting) {
	limit := time.NewTimer(min(m.partition.opts.Settle, m.partition.client.opts.CloseTimeout))
	defer limit.Stop()
	gently := why == nil && m.others
	if why == nil {
		why = context.Cause(ctx)
	}
	for _, w := range m.workers {
		switch {
		case w == nil:
		case gently && w.owned.Load():
			w.handTo("", why)
		default:
			w.cancel(why)
		}
	}
	for m.running > 0 {
		select {
		case w := <-m.finished:
			m.forget(w)
			continue
		case s := <-sightings:
			if s.err == nil && m.see(s.members) == nil && m.others {
				continue
			}
		case <-limit.C:
		}
		for _, w := range m.workers {
			if w != nil {
				w.cancel(why)
			}
		}
	}
}
