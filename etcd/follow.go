package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/recipes/driver"
)

// longestReplay is how many revisions of the past Follow tells of. To have a watch catch up, the service goes through
// all that it has missed for every 1,000 revisions again, and writes nothing meanwhile: that takes up to a third of a
// second at a time for so many, and ten times as long for ten times as many.
const longestReplay = 100_000

// Follow tells of everything by itself, as driver.Journal has it: the service keeps all revisions until they are
// compacted.
func (s *store) Follow(ctx context.Context, scope driver.Scope, from driver.Position, sink func(driver.Event)) error {
	f := &follower{store: s, scope: scope, sink: sink, at: from, patience: silence}
	return s.keepWatching(ctx, sink, f.follow)
}

// follower is a Follow that is under way.
type follower struct {
	store    *store
	scope    driver.Scope
	sink     func(driver.Event)
	patience time.Duration // for reading everything

	at     driver.Position // up to where all was told
	begun  bool            // since the latest Reset
	opened uint64          // the service's revision when the present watch began
}

// follow goes on from where it was, until something is wrong.
func (f *follower) follow(ctx context.Context, watchdog *time.Timer) error {
	resp, err := f.store.client.Get(ctx, f.store.root+"/", clientv3.WithCountOnly())
	if err != nil {
		return f.store.failed(err)
	}
	now := position(resp.Header)
	if !f.begun || !precedes(f.at, now) || now.Revision-f.at.Revision > f.store.longestReplay { // or it is another service now
		if err := f.begin(ctx, now, watchdog); err != nil {
			return err
		}
	}
	err = f.store.receive(ctx, f.scope, int64(f.at.Revision), watchdog, f.take)
	if errors.Is(err, rpctypes.ErrCompacted) {
		f.begun = false
	}
	return err
}

// begin tells what there was at the position from which to go on, or at the nearest that is not too far back.
func (f *follower) begin(ctx context.Context, at driver.Position, watchdog *time.Timer) error {
	if precedes(f.at, at) {
		at.Revision = max(f.at.Revision, at.Revision-min(f.store.longestReplay, at.Revision))
	}
	resp, err := f.list(ctx, at, watchdog)
	if errors.Is(err, rpctypes.ErrCompacted) {
		var oldest uint64
		if oldest, err = f.store.oldest(ctx); err != nil {
			return f.store.failed(err)
		}
		at.Revision = max(at.Revision, oldest)
		resp, err = f.list(ctx, at, watchdog)
	}
	if err != nil {
		return err
	}
	watchdog.Stop() // working on it is not waiting for it
	f.at, f.begun = at, true
	f.sink(driver.Event{Type: driver.Reset, Position: f.at})
	f.store.tellListed(resp, f.scope, f.sink)
	f.sink(driver.Event{Type: driver.Synced})
	return nil
}

func (f *follower) list(ctx context.Context, at driver.Position, watchdog *time.Timer) (*clientv3.GetResponse, error) {
	return f.store.listPatiently(ctx, f.scope, &f.patience, watchdog, clientv3.WithRev(int64(at.Revision)))
}

// position is that of a reply.
func position(h *pb.ResponseHeader) driver.Position {
	return driver.Position{Service: fmt.Sprintf("%x", h.ClusterId), Epoch: h.RaftTerm, Revision: uint64(h.Revision)}
}

// precedes reports whether a position is one of the same service's past. What was restored from a backup begins with
// a small term, and often has the same ID.
func precedes(earlier, now driver.Position) bool {
	return (earlier.Service == "" || earlier.Service == now.Service) && earlier.Epoch <= now.Epoch &&
		0 < earlier.Revision && earlier.Revision <= now.Revision
}

// oldest is the first revision that the service can still show. Only a watch of what is gone tells it.
func (s *store) oldest(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := s.openWatch(ctx, s.root+"/", 1)
	for err == nil {
		var resp *pb.WatchResponse
		if resp, err = stream.Recv(); err == nil && resp.CompactRevision != 0 {
			return uint64(resp.CompactRevision), nil
		}
	}
	return 0, err
}

// take tells what a response of the watch has.
func (f *follower) take(resp *pb.WatchResponse) {
	now := position(resp.Header)
	switch {
	case resp.Created:
		f.opened = now.Revision
	case len(resp.Events) == 0: // a sign of life, which comes when all before it has
		f.at.Revision = max(f.at.Revision, now.Revision)
	}
	for events := resp.Events; len(events) > 0; {
		revision := events[0].Kv.ModRevision
		n := slices.IndexFunc(events, func(ev *mvccpb.Event) bool { return ev.Kv.ModRevision != revision })
		if n < 0 {
			n = len(events)
		}
		if uint64(revision) > f.at.Revision { // the first has been told before
			f.commit(events[:n])
			f.at.Revision = uint64(revision)
		}
		events = events[n:]
	}
	f.at.Service, f.at.Epoch = now.Service, max(f.at.Epoch, now.Epoch)
	f.sink(driver.Event{Type: driver.Reached, Position: f.at, Late: f.at.Revision < f.opened})
}

// commit tells what was done in one transaction. The end of a session removes its key in the same as its entries.
func (f *follower) commit(events []*mvccpb.Event) {
	over := map[string]bool{}
	for _, ev := range events {
		if id, ok := strings.CutPrefix(string(ev.Kv.Key), f.store.sessionKey("")); ok && ev.Type == mvccpb.Event_DELETE {
			over[id] = true
		}
	}
	for _, ev := range events {
		told, ok := f.store.event(ev, f.scope)
		if !ok {
			continue
		}
		told.Late = uint64(ev.Kv.ModRevision) <= f.opened
		session, _, _ := strings.Cut(told.Entry.ID, "-") // as Enter names entries
		told.SessionOver = told.Type == driver.Delete && over[session]
		f.sink(told)
	}
}

var _ driver.Journal = (*store)(nil)
