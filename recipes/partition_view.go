package recipes

import (
	"context"
	"fmt"
	"iter"
	"time"
)

// A ShardOwner describes the current owner of a shard. Member, Owner, Since and Next were written by other
// processes; treat them as untrusted.
type ShardOwner struct {
	Shard   int
	Member  string    // the name of the member that owns the shard
	Session string    // the member's session ID, as shown by the store's own tools
	Owner   Owner     // the member's self-reported identity
	Since   time.Time // when the member requested the shard, by its own clock
	// Token is the fencing token. If the shard has no owner, Token is 0 and only Shard is set.
	Token uint64
	// Next is the name of the member that is waiting for the shard, or "" if there is none.
	Next string
}

// Owners returns the owner of each shard, in shard order. Each element is consistent, but the slice is not an
// atomic snapshot. Owners does not need a session. It costs one read on etcd. On ZooKeeper, it costs one read
// plus a few per shard.
//
// It returns [ErrConflict] if the current owners use a different shard count. Other errors are
// [ErrUnavailable], [ErrDenied] and [ErrClosed].
func (p *Partition) Owners(ctx context.Context) ([]ShardOwner, error) {
	entries, err := p.client.list(ctx, p.scope())
	if err != nil {
		return nil, fmt.Errorf("partition %q: %w", p.name, err)
	}
	queues := map[string][]Entry{}
	for _, e := range entries {
		queues[e.Queue.Name] = append(queues[e.Queue.Name], readEntry(e))
	}
	owners := p.unownedShards()
	for name, queue := range queues {
		owner, ok, err := p.owner(name, queue)
		if err != nil {
			return nil, err
		}
		if ok {
			owners[owner.Shard] = owner
		}
	}
	return owners, nil
}

// Watch yields the owner of each shard in shard order, and then yields a shard again whenever its owner or
// next owner changes. Members do not need to call Watch.
//
// A slow consumer skips intermediate states and receives the latest state of each shard. The final state is
// always delivered, even across reconnects. While the backend is unreachable, Watch yields nothing, and warns as
// described for [WithWarnings]. The sequence ends under the same conditions as [Client.Watch], or with
// [ErrConflict] if the current owners use a different shard count.
//
// Watch does not need a session. It costs one watch, or with zk.Open one watch for each shard, owner and waiter.
func (p *Partition) Watch(ctx context.Context) iter.Seq2[ShardOwner, error] {
	return func(yield func(ShardOwner, error) bool) {
		shown := p.unownedShards() // buffers the initial state until synced
		synced, status := false, p.client.newWatchStatus(ctx, fmt.Sprintf("partition %q", p.name))
		for change, err := range p.client.watchQueues(ctx, p.scope(), status) {
			var owner ShardOwner
			var ok bool
			switch {
			case err != nil:
				err = fmt.Errorf("partition %q: %w", p.name, err)
			case change.Kind == ObjectChanged:
				owner, ok, err = p.owner(change.Object.Name, change.Object.Entries)
			}
			var fresh []ShardOwner
			switch {
			case err != nil:
				yield(ShardOwner{}, err)
				return
			case change.Kind == WatchSynced && !synced:
				synced = true
				fresh = shown
			case ok:
				if synced && !owner.same(shown[owner.Shard]) {
					fresh = []ShardOwner{owner}
				}
				shown[owner.Shard] = owner
			}
			for _, owner := range fresh {
				if !yield(owner, nil) {
					return
				}
			}
		}
	}
}

func (o ShardOwner) same(other ShardOwner) bool {
	return o.Token == other.Token && o.Next == other.Next
}

// unownedShards returns a ShardOwner without an owner for each shard.
func (p *Partition) unownedShards() []ShardOwner {
	owners := make([]ShardOwner, p.shards)
	for shard := range owners {
		owners[shard].Shard = shard
	}
	return owners
}

// owner derives a shard's owner from its wait queue. ok is false if name is not a shard of the partition.
func (p *Partition) owner(name string, queue []Entry) (owner ShardOwner, ok bool, err error) {
	shard, ok := p.parseShard(name)
	owner.Shard = shard
	for i, e := range queue {
		n, ours := decodeMemberMeta(e.Published)
		switch {
		case ours && n.Shards != p.shards:
			return owner, false, fmt.Errorf("partition %q: %w: the shard count is %d, not %d", p.name, ErrConflict, n.Shards, p.shards)
		case i == 0:
			owner.Member, owner.Session, owner.Owner, owner.Since, owner.Token = n.Member, e.Session, e.Owner, e.Since, e.Token
		case i == 1:
			owner.Next = n.Member
		}
	}
	return owner, ok && shard < p.shards, nil
}

// A PartitionMember describes the member behind one of a partition's entries, as returned by [Client.Objects]
// and [Client.Watch]. Another process wrote it; treat it as untrusted.
type PartitionMember struct {
	Name    string // the name under which shards are assigned
	Shards  int    // the shard count that the member uses
	Weight  int    // the member's weight; 0 in the entries for its shards
	Leaving bool   // whether the member is leaving and takes no more shards
}

// PartitionMemberOf decodes an entry of a partition, which represents a member, a shard's owner or a waiter
// for a shard. For any other entry, ok is false.
func PartitionMemberOf(e Entry) (m PartitionMember, ok bool) {
	n, ok := decodeMemberMeta(e.Published)
	return PartitionMember{Name: n.Member, Shards: n.Shards, Weight: n.Weight, Leaving: n.Leaving}, ok
}
