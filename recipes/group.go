package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Group tracks a set of live members and their metadata, such as the instances of an application and their
// addresses. A member that crashes is removed when its session expires. A Group is safe for concurrent use.
//
// Joining, updating metadata and leaving cost one commit each, and joining also costs one read. Watch costs
// one watch, plus one event per change. A group has at most 10,000 members, although concurrent joins can
// exceed that slightly.
type Group struct {
	lockable
	maxMembers int
}

// maxGroupMembers limits the size of a group, because every member that watches it receives every change.
const maxGroupMembers = 10_000

// Group returns the group with the given name, without contacting the backend. Names follow the rules of
// [Client.Mutex], but groups have their own namespace. It returns [ErrInvalid] for an invalid name.
func (c *Client) Group(name string) (*Group, error) {
	l, err := c.newLockable(name, nil)
	l.queue.Space = driver.SpaceGroup
	return &Group{l, maxGroupMembers}, err
}

// Name returns the name of the group.
func (g *Group) Name() string { return g.name }

// A Member describes one member of a [Group]. Owner, Since and Meta were written by another process; treat
// them as untrusted.
type Member struct {
	ID      string    // identifies this membership; joining again creates a new ID
	Session string    // the member's session ID, as shown by the store's own tools
	Owner   Owner     // the member's self-reported identity
	Since   time.Time // when the member joined, by its own clock
	// Meta is the member's metadata as JSON, or nil if it has none.
	Meta json.RawMessage
}

// Join adds the caller to the group. meta is stored as JSON of at most 64 KiB; pass nil for no metadata. A
// client can join more than once. ctx limits only the call, not the lifetime of the membership.
//
// Join can return:
//
//   - [ErrInvalid] if the metadata cannot be stored
//   - [ErrUnavailable] if no session can be opened, or the backend does not reply before ctx is done
//   - [ErrLost] if the session ends
//   - [ErrFull] if the group has too many members, or [ErrSessionFull]
//   - [ErrDenied] or [ErrClosed]
func (g *Group) Join(ctx context.Context, meta any) (*Membership, error) {
	published, err := encodePublished("meta", meta)
	if err != nil {
		return nil, err
	}
	if err := g.checkRoom(ctx); err != nil {
		return nil, err
	}
	tmpl := newTemplate(KindGroup, "", g.owner).withPublished(published)
	qe, err := g.enter(ctx, tmpl.encode(time.Now()))
	if err != nil {
		return nil, err
	}
	hold, err := qe.grant(ctx)
	if err != nil {
		return nil, err
	}
	return &Membership{hold}, nil
}

// checkRoom returns ErrFull if the group cannot take another member.
func (g *Group) checkRoom(ctx context.Context) error {
	s, err := g.client.session(ctx)
	defer s.done()
	if err != nil {
		return fmt.Errorf("%s: %w", g.describe(), err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)() // an unreachable backend ends the session
	scope := g.scope()
	scope.IDsOnly = true
	// The limit is advisory, so a failed read is ignored. If the failure persists, joining reports it.
	if members, err := g.client.list(ctx, scope); err == nil && len(members) >= g.maxMembers {
		return fmt.Errorf("%s: %w: it has %d members, and the limit is %d; spread them over several names",
			g.describe(), ErrFull, len(members), g.maxMembers)
	}
	return nil
}

// Members returns a consistent snapshot of the members, in the order they joined. It does not need a session.
// It returns [ErrUnavailable], [ErrDenied] or [ErrClosed].
func (g *Group) Members(ctx context.Context) ([]Member, error) {
	scope := g.scope()
	scope.Confirm = true
	entries, err := g.client.list(ctx, scope)
	if err != nil {
		return nil, fmt.Errorf("group %q: %w", g.name, err)
	}
	members := make([]Member, 0, len(entries))
	for _, e := range entries {
		if m, ok := readMember(e); ok {
			members = append(members, m)
		}
	}
	return members, nil
}

// readMember decodes a member's entry. ok is false if another program wrote the entry.
func readMember(e driver.Entry) (m Member, ok bool) {
	meta, ok := decodeMeta(e.Value)
	if !ok || meta.Kind != KindGroup {
		return m, false
	}
	return Member{
		ID: e.ID, Session: e.Session, Owner: meta.Owner,
		Since: strictjson.RepairTime(meta.Since), Meta: strictjson.Repair(meta.Published),
	}, true
}

// Watch yields the current members, and yields them again whenever a member joins, leaves, crashes or updates
// its metadata. Each slice is in join order, and the consumer may retain it.
//
// A slow consumer skips intermediate states and receives the latest one. The final state is always delivered,
// even across reconnects. While the backend is unreachable, Watch yields nothing, and warns as described for
// [WithWarnings]. The sequence ends under the same conditions as [Client.Watch].
func (g *Group) Watch(ctx context.Context) iter.Seq2[[]Member, error] {
	return g.watch(ctx, fmt.Sprintf("group %q", g.name))
}

// watch implements Watch. what describes the group in warnings.
func (g *Group) watch(ctx context.Context, what string) iter.Seq2[[]Member, error] {
	scope := g.scope()
	return func(yield func([]Member, error) bool) {
		var last, now []Member
		synced := false
		for change, err := range g.client.watchQueues(ctx, scope, g.client.newWatchStatus(ctx, what)) {
			if err != nil {
				yield(nil, fmt.Errorf("group %q: %w", g.name, err))
				return
			}
			first := change.Kind == WatchSynced && !synced
			switch change.Kind {
			case ObjectChanged:
				now = membersOf(change.Object.Entries)
			case WatchSynced:
				synced = true
			}
			if !synced || !first && slices.EqualFunc(last, now, sameMember) {
				continue
			}
			last = now
			if !yield(slices.Clone(now), nil) {
				return
			}
		}
	}
}

func membersOf(queue []Entry) []Member {
	members := make([]Member, 0, len(queue))
	for _, e := range queue {
		if m, ok := readMember(e.stored); ok {
			members = append(members, m)
		}
	}
	return members
}

func sameMember(a, b Member) bool { return a.ID == b.ID && string(a.Meta) == string(b.Meta) }

// A Membership represents the caller's membership in a [Group], from Join to Leave. The zero value is not
// usable. A Membership is safe for concurrent use.
type Membership struct {
	hold *Hold
}

// ID returns the membership's ID, which other processes see as Member.ID.
func (m *Membership) ID() string { return m.hold.entry.snapshot().ID }

// Context returns a context that is canceled when Leave is called or the session is lost. On a loss, it is
// canceled before other processes see the member disappear. A lost membership is not restored automatically;
// call Join again. See [Hold.Context].
func (m *Membership) Context() context.Context { return m.hold.Context() }

// Deadline returns the time at which the membership will be lost unless a renewal succeeds.
func (m *Membership) Deadline() time.Time { return m.hold.Deadline() }

// Update replaces the member's metadata without changing its position in the join order. Concurrent updates
// are serialized.
//
// Update returns [ErrInvalid] if the metadata cannot be stored, and [ErrLost] if the membership has ended. If
// ctx is done first, the error matches both [ErrUnavailable] and the context's error, and the update may or
// may not have been applied.
func (m *Membership) Update(ctx context.Context, meta any) error {
	published, err := encodePublished("meta", meta)
	if err != nil {
		return err
	}
	return m.hold.updateMeta(ctx, "update membership in group", func(meta *entryMeta) { meta.Published = published })
}

// Leave ends the membership. It behaves like [Hold.Unlock].
func (m *Membership) Leave(ctx context.Context) error { return m.hold.Unlock(ctx) }
