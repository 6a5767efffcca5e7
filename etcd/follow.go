package etcd

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Follow implements driver.Journal. It can report every change because etcd keeps all revisions until compaction.
func (s *store) Follow(ctx context.Context, scope driver.Scope, from driver.Position, sink func(driver.Event)) error {
	f := &follower{store: s, scope: scope, sink: sink, pos: from, listTimeout: watchTimeout}
	return s.keepWatching(ctx, sink, f.follow)
}

// A follower holds the state of one Follow call.
type follower struct {
	store       *store
	scope       driver.Scope
	sink        func(driver.Event)
	listTimeout time.Duration // see reportSnapshot

	pos          driver.Position // all changes up to here have been reported
	synced       bool            // the sink has a snapshot that the watch can resume from
	reported     uint64          // the events up to this revision are repeats
	watchStart   uint64          // the changes up to this revision happened before the current watch was created
	lastResponse time.Time       // when the watch's last response from a member was handled
	lastRevision uint64          // etcd's revision in that response
}

// follow resumes from f.pos and reports changes until an error occurs.
func (f *follower) follow(ctx context.Context, watchdog *time.Timer) error {
	resp, err := f.store.get(ctx, f.store.root+"/", clientv3.WithCountOnly())
	if err != nil {
		return err
	}
	if err := f.catchUp(ctx, position(resp.Header), watchdog); err != nil {
		return err
	}
	watch := f.store.watchRequest(f.scope, int64(f.pos.Revision))
	return f.store.receive(ctx, watch, f.scope.Lazy, watchdog, f.handleResponse)
}

// catchUp reports the backlog since f.pos. If that is incomplete, or f.pos is not in this cluster's history, it first reports a
// snapshot as of the backlog's start.
func (f *follower) catchUp(ctx context.Context, now driver.Position, watchdog *time.Timer) (err error) {
	missed, resumes := backlog{start: now.Revision}, precedes(f.pos, now)
	if resumes {
		missed, err = f.store.readBacklog(ctx, f.scope, f.pos.Revision, now.Revision, watchdog)
		if err != nil {
			return err
		}
	}
	if !f.synced || !resumes || missed.start != f.pos.Revision {
		at := now
		at.Revision, f.synced = missed.start, false // an interrupted snapshot must be repeated
		err = reportSnapshot(ctx, f.store.newPager(f.scope, int64(at.Revision)), at, &f.listTimeout, watchdog, f.sink)
		if err != nil {
			return err
		}
		f.pos, f.synced = at, true
	}
	watchdog.Stop()
	f.reported, f.watchStart = f.pos.Revision, math.MaxUint64
	for _, events := range slices.Backward(missed.steps) {
		f.report(events)
		f.sink(driver.Event{Type: driver.Reached, Position: f.pos, Late: true})
	}
	return nil
}

// position returns the position of the reply with header h.
func position(h *pb.ResponseHeader) driver.Position {
	return driver.Position{Service: fmt.Sprintf("%x", h.ClusterId), Epoch: h.RaftTerm, Revision: uint64(h.Revision)}
}

// precedes reports whether earlier is in the history of the cluster that is at now. A cluster that was restored from a
// backup often keeps its ID, but restarts from a low raft term.
func precedes(earlier, now driver.Position) bool {
	return (earlier.Service == "" || earlier.Service == now.Service) && earlier.Epoch <= now.Epoch &&
		0 < earlier.Revision && earlier.Revision <= now.Revision
}

// handleResponse reports the events in a watch response.
//
// Before 3.4.25 and 3.5.8, a progress notification can overtake any number of events, and a proxy sends none. But etcd sends pending
// events well within a second, so a longer silence shows that the watch had caught up when the silence began.
func (f *follower) handleResponse(resp *pb.WatchResponse) {
	caughtUp := len(resp.Events) == 0 && !resp.Created && time.Since(f.lastResponse) > progressInterval/2
	if resp.Header == nil {
		if caughtUp {
			f.sink(driver.Event{Type: driver.Reached, Position: f.pos})
		}
		return
	}
	now := position(resp.Header)
	if resp.Created {
		f.watchStart = now.Revision
	}
	if caughtUp {
		f.pos.Revision = max(f.pos.Revision, f.lastRevision)
	}
	f.report(resp.Events)
	if resp.Header.ClusterId != 0 { // a proxy makes up the response to a watch that it can share
		f.pos.Service, f.pos.Epoch = now.Service, max(f.pos.Epoch, now.Epoch)
	}
	f.sink(driver.Event{Type: driver.Reached, Position: f.pos, Late: f.pos.Revision < f.watchStart})
	f.lastResponse, f.lastRevision = time.Now(), now.Revision
}

// report reports the events of whole transactions, except for repeats: a watch starts at a revision that was already reported.
func (f *follower) report(events []*mvccpb.Event) {
	for _, txn := range transactions(events) {
		if revision := revisionOf(txn[0]); revision > f.reported {
			f.reportTxn(txn)
			f.reported, f.pos.Revision = revision, max(f.pos.Revision, revision)
		}
	}
}

// reportTxn reports the events of one transaction. When a session's lease ends, etcd deletes the lease's key in the same
// transaction as its entries.
func (f *follower) reportTxn(events []*mvccpb.Event) {
	ended := map[string]bool{}
	for _, ev := range events {
		if id, ok := strings.CutPrefix(string(ev.Kv.Key), f.store.sessionKey("")); ok && ev.Type == mvccpb.Event_DELETE {
			id, _, _ = strings.Cut(id, extraLeaseMark)
			ended[id] = true
		}
	}
	for _, ev := range events {
		event, ok := f.store.event(ev, f.scope)
		if !ok {
			continue
		}
		event.Late = revisionOf(ev) <= f.watchStart
		session, _, _ := strings.Cut(event.Entry.ID, "-") // see entryNames.id
		event.SessionOver = event.Type == driver.Delete && ended[session]
		f.sink(event)
	}
}

var _ driver.Journal = (*store)(nil)
