package etcd

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file implements a session's queue operations in the order in which a lock uses them: Enter, Await the
// predecessor, check what is Ahead, and Leave. handoff.go has a faster way to wait.

// readLimit is the maximum number of keys that Enter reads from each of a queue's two ranges (see entryNames.readOps).
// Up to this length, Enter sees the whole queue. To find the last entry of a longer one, etcd would have to load all of
// them.
const readLimit = 17

// Enter creates the entry and reads the queue in one transaction. The read precedes the put, so it returns only the
// entries ahead. For a crowded queue, Enter reads only the tail key (see tail.go).
func (s *session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return s.EnterDetachable(ctx, q, value, "")
}

// EnterDetachable implements driver.DetachableEnterer.
func (s *session) EnterDetachable(ctx context.Context, q driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	own, ahead, _, err := s.enter(ctx, q, value, mark, nil)
	return own, ahead, err
}

// enter is EnterDetachable with additional reads in its transaction. It returns their replies, unless those were lost.
func (s *session) enter(ctx context.Context, q driver.Queue, value []byte, mark string, reads []clientv3.Op) (_ driver.Entry, _ *driver.Entry, replies []*pb.ResponseOp, _ error) {
	if err := s.store.checkOpen(); err != nil {
		return driver.Entry{}, nil, nil, err
	}
	prefix := s.store.prefix(q)
	id, first := s.names.nextMarked(prefix, mark)
	own, h := s.newEntry(q, prefix, id, value)
	if mark != "" {
		h.owner = s
		s.store.clock.prefetch() // for Extend
	}
	lease, err := s.assignLease(ctx, own)
	if err != nil {
		return own, nil, nil, err
	}
	form := s.chooseForm(q, prefix)
	ops := s.enterOps(form, own, first, lease)
	resp, err := s.commitOnce(ctx, h.key, append(ops, reads...))
	if form == formUnknown && errors.Is(err, rpctypes.ErrTooManyOps) {
		s.store.fewTxnOps.Store(true)
		form, ops = formShort, s.enterOps(formShort, own, first, lease)
		resp, err = s.commitOnce(ctx, h.key, append(ops, reads...))
	}
	if err != nil {
		s.forgetFailed(ctx, own)
		return own, nil, nil, err
	}
	if resp.Succeeded {
		replies = resp.Responses[len(ops):][:len(reads)]
	}
	own, ahead, err := s.finishEnter(ctx, own, resp, form)
	s.forgetIfGone(own, err)
	return own, ahead, replies, err
}

// newEntry returns an entry that is about to be created, and its handle.
func (s *session) newEntry(q driver.Queue, prefix, id string, value []byte) (driver.Entry, *handle) {
	h := &handle{key: prefix + id, enteredAt: time.Now(), lease: s.lease}
	return driver.Entry{Queue: q, ID: id, Session: s.ID(), Value: value, Handle: h}, h
}

// forgetIfGone records the removal of own if err reports it.
func (s *session) forgetIfGone(own driver.Entry, err error) {
	if errors.Is(err, driver.ErrGone) {
		s.forget(own)
	}
}

// forgetFailed forgets entries for which commitOnce has failed, unless the outcome is unknown.
func (s *session) forgetFailed(ctx context.Context, entries ...driver.Entry) {
	for _, own := range entries {
		if ctx.Err() == nil {
			s.forget(own)
		}
	}
}

// forget records that own does not exist and never will.
func (s *session) forget(own driver.Entry) {
	s.names.markRemoved(s.store.prefix(own.Queue), own.ID)
	s.leases.release(own.ID)
}

// enterOps returns the operations that read the queue in the given form, and then create own. first is from entryNames.next.
func (s *session) enterOps(form enterForm, own driver.Entry, first uint64, lease *sessionLease) []clientv3.Op {
	return lease.withKey(append(s.queueOps(form, own, first, lease), lease.put(own.Handle.(*handle).key, string(own.Value)))...)
}

// finishEnter determines the new entry's revisions and predecessor from the reply to Enter's transaction. If an earlier
// attempt created the entry, finding the predecessor takes another read.
func (s *session) finishEnter(ctx context.Context, own driver.Entry, resp *clientv3.TxnResponse, form enterForm) (driver.Entry, *driver.Entry, error) {
	h := own.Handle.(*handle)
	s.store.observeRevision(resp.Header.Revision) // so that the next read rejects a lagging member
	h.wroteTail = form != formShort
	if !resp.Succeeded {
		kvs := resp.Responses[0].GetResponseRange().Kvs
		if len(kvs) == 0 {
			return own, nil, driver.ErrGone // created by an earlier attempt, and since removed
		}
		s.recordCreated(&own, kvs[0].CreateRevision, kvs[0].ModRevision)
		if last := s.formerTail(ctx, own); last != nil {
			return own, last, nil
		}
		ahead, err := s.aheadWithRetry(ctx, own)
		return own, ahead, err
	}
	s.recordCreated(&own, resp.Header.Revision, resp.Header.Revision)
	return s.locate(ctx, own, readQueueView(form, resp.Responses))
}

// locate returns a new entry and its predecessor, given what the transaction that created it has read.
func (s *session) locate(ctx context.Context, own driver.Entry, view queueView) (driver.Entry, *driver.Entry, error) {
	h := own.Handle.(*handle)
	last := s.store.tailEntry(view.tail, own.Queue)
	known, ahead := s.store.scanEntries(view.kvs, own.Queue)
	s.recordLength(strings.TrimSuffix(h.key, own.ID), view.complete && len(view.kvs) < minCrowdedLen)
	switch {
	case view.complete:
		h.ahead, h.knowsAhead, h.wroteTail = known, true, view.tail != nil
		h.foundShort.Store(true)
		own.Alone = ahead == nil
		return own, ahead, nil
	case last != nil && (ahead != nil || view.kvs == nil): // with no entry ahead, the queue may consist of foreign keys
		return own, last, nil
	}
	ahead, err := s.aheadWithRetry(ctx, own)
	return own, ahead, err
}

// recordCreated sets the revisions of a new entry. The keys of its session and its lease were created no later.
func (s *session) recordCreated(own *driver.Entry, created, written int64) {
	own.Handle.(*handle).created = created
	own.Revision, own.Version = uint64(created), uint64(written)
	s.markKeyCreated(created)
	s.leases.of(own.ID).hasKey.Store(true)
}

// scanEntries returns the keys in kvs that are entries of q, and the newest of those entries.
func (s *store) scanEntries(kvs []*mvccpb.KeyValue, q driver.Queue) (keys []string, last *driver.Entry) {
	for _, kv := range kvs {
		entry, ok := s.entry(kv, q)
		if !ok {
			continue
		}
		keys = append(keys, string(kv.Key))
		if last == nil || entry.Revision > last.Revision {
			last = &entry
		}
	}
	return keys, last
}

// aheadWithRetry retries Ahead until it gets a definite answer. If Enter failed instead, it would leave its entry
// behind.
func (s *session) aheadWithRetry(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	var backoff retry.Backoff
	for {
		ahead, err := s.Ahead(ctx, own)
		if err == nil || isAny(err, driver.ErrGone, driver.ErrSessionOver, driver.ErrClosed) || ctx.Err() != nil {
			return ahead, err
		}
		backoff.Wait(ctx)
	}
}

// Await watches the entry's key from the current revision, because etcd serves watches that need to catch up only every
// 100 ms. It then reads the key at that revision or later, so either the read or the watch sees the deletion.
func (s *session) Await(ctx context.Context, other driver.Entry) error {
	if err := s.await(ctx, other, false); !errors.Is(err, errWatchMoved) {
		return err
	}
	return nil
}

// errWatchMoved ends a wait whose watch has to start over. The entry is probably unchanged.
var errWatchMoved = errors.New("the watch has moved")

// await is like Await, but can return errWatchMoved. If skipUpdates is set, it returns nil only once the entry is gone.
func (s *session) await(ctx context.Context, other driver.Entry, skipUpdates bool) error {
	stream := s.store.stream.Load()
	err := s.awaitOn(ctx, stream, other, skipUpdates)
	if err != nil && mayBeStaleToken(err) {
		s.rotateStream(stream, err)
		err = s.awaitOn(ctx, s.store.stream.Load(), other, skipUpdates)
	}
	return s.store.mapError(err)
}

// awaitOn is await on the watch stream with the given number.
func (s *session) awaitOn(ctx context.Context, stream int64, other driver.Entry, skipUpdates bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	created := make(chan clientv3.WatchChan, 1)
	waiting, done := context.WithCancel(context.Background())
	defer done()
	if !s.running.Go(func() { s.watchEntry(waiting, other.Handle.(*handle).key, stream, created) }) {
		return driver.ErrClosed
	}
	moved, responded := s.store.health.watchesMoved(), s.store.health.expectWatch(ctx)
	defer responded()
	var watch clientv3.WatchChan
	for {
		select {
		case watch = <-created:
			responded()
		case <-moved.Done():
			return errWatchMoved
		case <-ctx.Done():
			return ctx.Err()
		case resp, ok := <-watch:
			switch {
			case !ok:
				return errors.New("the watch was closed")
			case resp.Err() != nil:
				return resp.Err()
			case len(resp.Events) > 0:
				s.store.observeRevision(resp.Header.Revision)
				if !skipUpdates || slices.ContainsFunc(resp.Events, endsEntry) {
					return nil
				}
			case resp.Created:
				same, err := s.unchanged(ctx, other, resp.Header.Revision, skipUpdates)
				if !same || err != nil {
					return err
				}
			}
		}
	}
}

// endsEntry reports whether an event deletes an entry, or overwrites it with a key that has no lease and so is no entry.
func endsEntry(ev *clientv3.Event) bool { return ev.Type == mvccpb.Event_DELETE || ev.Kv.Lease == 0 }

// watchEntry starts a watch of key that lasts until waiting is done. It ignores that context at first, because if a watch is
// canceled while it is being created, the client library forgets the watch and leaks it on the server.
func (s *session) watchEntry(waiting context.Context, key string, stream int64, created chan<- clientv3.WatchChan) {
	ctx, cancel := context.WithCancel(s.ctx)
	created <- s.store.api().Watch(onStream(ctx, stream), key, clientv3.WithCreatedNotify())
	context.AfterFunc(waiting, cancel)
}

// unchanged reports whether the entry still exists unmodified, as of revision or later. If skipUpdates is set, it only has
// to exist.
func (s *session) unchanged(ctx context.Context, other driver.Entry, revision int64, skipUpdates bool) (bool, error) {
	anyVersion := skipUpdates || other.Revision == 0 // Enter may know only its ID, from the tail key
	var opts []clientv3.OpOption
	if !anyVersion {
		opts = append(opts, clientv3.WithKeysOnly()) // this also omits the lease
	}
	resp, err := s.store.readPatiently(ctx, revision, other.Handle.(*handle).key, opts...)
	if err != nil || len(resp.Kvs) == 0 {
		return false, err
	}
	kv := resp.Kvs[0]
	if anyVersion {
		_, ok := s.store.entry(kv, other.Queue) // another program may have written the tail key
		return ok, nil
	}
	return kv.CreateRevision == other.Handle.(*handle).created && uint64(kv.ModRevision) == other.Version, nil
}

// Ahead reads the queue backward, starting from own, unless stillAhead has the answer.
func (s *session) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	if ahead, err := s.stillAhead(ctx, own); ahead != nil || err != nil {
		return ahead, err
	}
	h := own.Handle.(*handle)
	prefix, opts := s.store.prefix(own.Queue), []clientv3.OpOption{
		clientv3.WithPrefix(), clientv3.WithMaxCreateRev(h.created),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortDescend),
	}
	resp, err := s.store.read(ctx, s.store.seen.Load(), prefix, append(opts, clientv3.WithLimit(2))...)
	for {
		if err != nil {
			return nil, err
		}
		if len(resp.Kvs) == 0 || string(resp.Kvs[0].Key) != h.key {
			return nil, s.missingError(ctx)
		}
		for _, kv := range resp.Kvs[1:] {
			if ahead, ok := s.store.entry(kv, own.Queue); ok {
				return &ahead, nil
			}
		}
		if !resp.More {
			h.foundShort.Store(true) // if entries are behind, the next one to join sorts the queue once
			return nil, nil
		}
		resp, err = s.store.read(ctx, s.store.seen.Load(), prefix, opts...) // a foreign key is ahead, so read all keys
	}
}

// missingError reads the session's key to determine the error for an entry that is no longer in its queue.
func (s *session) missingError(ctx context.Context) error {
	resp, err := s.store.read(ctx, s.store.seen.Load(), s.key(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	return s.goneError(resp.Kvs)
}

// goneError returns ErrSessionOver if a read of the session's key found it deleted, and ErrGone otherwise.
func (s *session) goneError(key []*mvccpb.KeyValue) error {
	if s.hasKey() && len(key) == 0 {
		return driver.ErrSessionOver
	}
	return driver.ErrGone
}

// Update rewrites the key if it is still the one that Enter created. It also compares the version, so that a late
// request cannot overwrite a newer value. Only this session writes the key, so an unexpected version comes from an
// earlier request whose reply was lost, or that etcd applied despite an out-of-space error.
func (s *session) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	h := own.Handle.(*handle)
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	put := s.leases.of(own.ID).put(h.key, string(value))
	for {
		h.replacing.Store(max(h.replacing.Load(), own.Version))
		resp, err := s.ifUnchanged(ctx, own, put)
		putErr := err
		if isAny(err, rpctypes.ErrNoSpace) {
			resp, err = s.recheckUpdate(ctx, own)
		}
		switch {
		case err != nil:
			return own, putErr
		case resp.Succeeded && putErr != nil:
			return own, asRefusal(putErr)
		case resp.Succeeded:
			own.Value, own.Version = value, uint64(resp.Header.Revision)
			return own, nil
		}
		current := resp.Responses[1].GetResponseRange().Kvs
		if len(current) == 0 || current[0].CreateRevision != h.created {
			return own, s.goneError(resp.Responses[0].GetResponseRange().Kvs)
		}
		own.Version = uint64(current[0].ModRevision)
		// The right value is not enough while an earlier request that would replace this version may be in flight.
		if bytes.Equal(current[0].Value, value) && own.Version > h.replacing.Load() {
			own.Value = value
			return own, nil
		}
	}
}

// ifUnchanged applies op if the entry still has own's version. Otherwise, it reads the session's key and the entry.
func (s *session) ifUnchanged(ctx context.Context, own driver.Entry, op clientv3.Op) (*clientv3.TxnResponse, error) {
	h := own.Handle.(*handle)
	resp, err := s.store.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created),
			clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(own.Version))).
		Then(op).
		Else(clientv3.OpGet(s.key(), clientv3.WithKeysOnly()), clientv3.OpGet(h.key)).Commit()
	if err != nil {
		return nil, s.store.mapError(err)
	}
	s.store.observeRevision(resp.Header.Revision)
	return resp, nil
}

// Leave deletes the entry's key. This session never reuses a key, so the name alone identifies its own entries. Other
// programs may reuse keys, so for their entries Leave also compares the create revision.
func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	err := s.remove(ctx, own)
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.forget(own)
	}
	return err
}

func (s *session) remove(ctx context.Context, own driver.Entry) error {
	h := own.Handle.(*handle)
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	switch {
	case s.shouldNotify(h):
		return s.deleteAndNotify(ctx, own)
	case h.dropsTail() || own.Session != s.ID():
		return s.deleteIfSame(ctx, own)
	}
	return s.deleteEntry(ctx, h)
}

// deleteEntry deletes the entry's key unconditionally.
func (s *session) deleteEntry(ctx context.Context, h *handle) error {
	resp, err := s.store.api().Delete(ctx, h.key)
	if err != nil {
		return s.store.mapError(err)
	}
	return s.checkDeleted(ctx, resp.Header.Revision, resp.Deleted)
}

// checkDeleted handles the reply to a delete request, given its revision and the number of deleted keys.
func (s *session) checkDeleted(ctx context.Context, revision, deleted int64) error {
	s.store.observeRevision(revision)
	if deleted == 0 {
		return s.missingError(ctx)
	}
	return nil
}

// deleteIfSame deletes the entry's key if its create revision matches, and the tail key if it is no longer needed.
func (s *session) deleteIfSame(ctx context.Context, own driver.Entry) error {
	h := own.Handle.(*handle)
	ops := []clientv3.Op{clientv3.OpDelete(h.key)}
	if h.dropsTail() {
		ops = append(ops, clientv3.OpDelete(s.store.tailKey(own.Queue)))
	}
	resp, err := s.store.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created)).
		Then(ops...).Else(clientv3.OpGet(s.key(), clientv3.WithKeysOnly())).Commit()
	switch err = s.store.mapError(err); {
	case errors.Is(err, rpctypes.ErrNoSpace) && (own.Session == s.ID() || hasUniqueKey(own)):
		return s.deleteDespiteNoSpace(ctx, h)
	case errors.Is(err, rpctypes.ErrPermissionDenied) && h.dropsTail() && own.Session == s.ID():
		return s.deleteEntry(ctx, h) // a revoked permission for the tail must not keep the lock held
	case err != nil:
		return err
	}
	s.store.observeRevision(resp.Header.Revision)
	if resp.Succeeded {
		return nil
	}
	return s.goneError(resp.Responses[0].GetResponseRange().Kvs)
}
