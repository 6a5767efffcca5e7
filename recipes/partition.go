package recipes

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/assign"
)

const (
	kindShard = "shard"

	// maxPartitionMembers is lower than a group's limit, because every member recomputes the assignment at each change.
	maxPartitionMembers = 2000

	maxShards     = 4096
	maxWeight     = assign.MaxWeight
	defaultSettle = time.Second

	// shardSeparator separates a partition's name from a shard number. Neither can contain it, so one partition's
	// prefix never matches the shards of another.
	shardSeparator   = driver.PartSeparator
	maxPartitionName = driver.MaxName - len(shardSeparator) - len("4095")
)

// PartitionOptions configures a [Partition]. A nil *PartitionOptions selects the defaults.
type PartitionOptions struct {
	// Member is the name under which shards are assigned to the caller: at most 256 bytes of UTF-8 without
	// control characters. If the name is stable across restarts, such as a hostname, a returning member gets
	// its previous shards back, up to its share. If several members use the same name, the first to join gets
	// the shards and the others stand by. Defaults to a new random name for each Run.
	Member string
	// Weight is the caller's share of the shards relative to the weights of the other members, from 1 to 100.
	// Fractional shares are rounded up or down. Defaults to 1.
	Weight int
	// Settle is how long a shard must be assigned to another member before the caller hands it over. The
	// delay prevents a short-lived member from moving any shards. A new member also waits for half of Settle
	// before requesting shards, so that members that start together get even shares immediately. The shards
	// of a member that leaves or crashes are requested without delay. Defaults to 1 s.
	Settle time.Duration
	// OnError is called with the errors that Run recovers from: errors from the work function, a lost
	// session, or an unavailable backend. It may be called concurrently and must return quickly. Optional.
	OnError func(err error)
}

func (o *PartitionOptions) withDefaults() (PartitionOptions, error) {
	var opts PartitionOptions
	if o != nil {
		opts = *o
	}
	if opts.Weight == 0 {
		opts.Weight = 1
	}
	if opts.Settle == 0 {
		opts.Settle = defaultSettle
	}
	if opts.OnError == nil {
		opts.OnError = func(error) {}
	}
	if problem := textProblem(opts.Member, maxText); problem != "" {
		return opts, &InvalidError{Field: "PartitionOptions.Member", Problem: problem}
	}
	if opts.Weight < 1 || opts.Weight > maxWeight {
		return opts, &InvalidError{Field: "PartitionOptions.Weight", Problem: fmt.Sprintf("must be between 1 and %d, not %d", maxWeight, opts.Weight)}
	}
	if opts.Settle < 0 {
		return opts, &InvalidError{Field: "PartitionOptions.Settle", Problem: "must not be negative"}
	}
	return opts, nil
}

// A Partition divides a fixed number of shards, numbered from 0, among its members. Each member runs a work
// function for every shard that it owns. Most callers need only [Partition.Run] and [Partition.ShardOf].
//
//	err := p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
//		return consume(ctx, shard.Index(), shard.Token())
//	})
//
// Create a Partition with [Client.Partition]. It does not contact the backend until it is used, does not need
// to be closed, and is safe for concurrent use.
//
// # Guarantees
//
//   - Each shard is a lock, so it has one owner at a time. The work's context is canceled before another
//     member can own the shard, and the fencing token is larger than that of every earlier owner.
//   - A shard is released only after its work function has returned, however long that takes. The only
//     exception is a lost session.
//   - Shares are even: members of equal weight differ by at most one shard, and other shares are proportional
//     to the weights. With as many members as shards, each member has one.
//   - Rebalancing moves as few shards as possible. A new member takes only its own share. When a member
//     leaves or crashes, only its shards move. A few more shards may move if several members join or leave
//     within Settle.
//   - Work on a moving shard is canceled only once the next owner is waiting for it. The shard is idle from
//     the time its work stops until the release wakes the next owner, and only a few shards are idle at once.
//     If the next owner is alive but cannot acquire the shard, the shard does not move.
//   - A member that uses a different shard count is rejected.
//
// # Non-guarantees
//
//   - Shares are even only if every member supports even assignment. While a member runs an older version
//     that does not, all members fall back to rendezvous hashing. With n shards and m members, each then has
//     n/m shards, plus or minus the square root of n/m.
//   - The shards of a crashed member are not reassigned until its session expires.
//   - A member whose process is paused can keep working on a shard after the shard was reassigned. The resource
//     that it writes to should check [Shard.Token].
//   - The shard count cannot be changed while the partition has members.
//
// # Costs
//
// Joining costs one commit and one watch, which covers the members but not the shards. Leaving costs two
// commits. Moving a shard costs two commits (to request and to release it) and a read of its wait queue, and
// wakes only the next owner. Each member whose share changed then makes one commit to publish its shards,
// which all members read. The only other traffic keeps the session and the watch alive.
type Partition struct {
	client *Client
	name   string
	shards int
	opts   PartitionOptions
	group  *Group
}

// Partition returns the partition with the given name and shard count, without contacting the backend. The
// shard count must be between 1 and 4096, and all members must use the same count. Names follow the rules of
// [Client.Mutex], but are limited to 507 bytes, and partitions have their own namespace.
//
// A nil opts selects the defaults. Partition returns [ErrInvalid] if the name, the shard count or an option
// is invalid.
func (c *Client) Partition(name string, shards int, opts *PartitionOptions) (*Partition, error) {
	group, err := c.Group(name)
	if err != nil {
		return nil, err
	}
	group.queue.Space = driver.SpacePartition
	if len(name) > maxPartitionName {
		return nil, &InvalidError{Field: "name", Problem: fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxPartitionName)}
	}
	if shards < 1 || shards > maxShards {
		return nil, &InvalidError{Field: "shards", Problem: fmt.Sprintf("must be between 1 and %d, not %d", maxShards, shards)}
	}
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	group.maxMembers = maxPartitionMembers
	return &Partition{client: c, name: name, shards: shards, opts: o, group: group}, nil
}

// Name returns the name of the partition.
func (p *Partition) Name() string { return p.name }

// Shards returns the number of shards.
func (p *Partition) Shards() int { return p.shards }

// ShardOf returns the shard that key belongs to. The result is stable across processes and versions: it is
// the first eight bytes of the key's SHA-256 hash, read as a big-endian integer, modulo the number of shards.
func (p *Partition) ShardOf(key string) int { return assign.ShardOf(key, p.shards) }

// queue returns the wait queue of a shard.
func (p *Partition) queue(shard int) driver.Queue {
	return driver.Queue{Space: driver.SpaceShard, Name: p.name + shardSeparator + strconv.Itoa(shard)}
}

// scope returns a scope that selects the wait queues of all shards.
func (p *Partition) scope() driver.Scope {
	return driver.Scope{Space: driver.SpaceShard, Name: p.name + shardSeparator, Prefix: true}
}

// parseShard is the inverse of queue. ok is false for other names under the prefix, which other programs may have
// created.
func (p *Partition) parseShard(name string) (shard int, ok bool) {
	shard, err := strconv.Atoi(strings.TrimPrefix(name, p.name+shardSeparator))
	return shard, err == nil && shard >= 0 && p.queue(shard).Name == name
}

// A Shard is a shard that the caller owns. Ownership is valid until the context passed to the work function
// is canceled. A Shard is safe for concurrent use.
type Shard struct {
	index int
	hold  *Hold
}

// Index returns the shard's number, from 0 to the shard count minus 1.
func (s *Shard) Index() int { return s.index }

// Token returns the fencing token, which is nonzero and larger than that of every earlier owner of the shard.
// See [Hold.Token].
func (s *Shard) Token() uint64 { return s.hold.Token() }

// Deadline returns the time at which the shard will be lost unless a renewal succeeds.
func (s *Shard) Deadline() time.Time { return s.hold.Deadline() }

// Run joins the partition and, until ctx is done, calls work in a separate goroutine for each shard that the
// caller owns. Run can be called more than once, even concurrently; each call is a separate member.
//
// The context passed to work is canceled when the shard is reassigned, the session is lost, or Run is
// stopping. For a loss, [context.Cause] returns a [*LostError]. work must then stop and return. The member
// keeps the shard until work returns, unless the shard is lost.
//
// If work returns an error while the member owns the shard, Run reports it to OnError and calls work again
// with the same [Shard], backing off from 100 ms to 10 s. If work returns nil, it is not called again, and
// the member keeps the idle shard until it is reassigned. A member that cannot do its work should cancel ctx
// so that other members take over.
//
// When ctx is done, the other members are notified immediately that this member is leaving. The work on each
// shard is canceled once another member is waiting for that shard, or immediately if there are no other
// members. In any case it is canceled after Settle or CloseTimeout, whichever is shorter. Run returns when
// all work has returned, with an error that matches the cause of ctx.
//
// If the session is lost, the contexts of all shards are canceled before other members can own them. Run
// waits for all work to stop and then joins again. It also keeps retrying while the backend is unreachable.
//
// Run fails only with errors that retrying cannot fix: [ErrConflict] if an earlier member uses a different
// shard count, [ErrFull] if there are already 2,000 members, [ErrDenied], [ErrInvalid], [ErrSessionFull] and
// [ErrClosed]. Closing the client gives up its shards immediately, even if work is still draining, so stop Run
// before you close the client.
func (p *Partition) Run(ctx context.Context, work func(ctx context.Context, shard *Shard) error) error {
	if work == nil {
		return &InvalidError{Field: "work", Problem: "is nil"}
	}
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		m, err := p.join(ctx, work)
		if err == nil {
			err = m.run(ctx)
			backoff.Reset()
		}
		switch {
		case ctx.Err() != nil:
			if cause := context.Cause(ctx); !errors.Is(err, cause) {
				err = oneline.Join(cause, err)
			}
			return fmt.Errorf("partition %q: %w", p.name, err)
		case !Retryable(err):
			return fmt.Errorf("partition %q: %w", p.name, err)
		}
		p.opts.OnError(fmt.Errorf("partition %q: %w", p.name, err))
	}
}
