package etcd

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A session's part in a queue, in the order in which it goes: Enter, Await until the entry ahead
// is gone, look at what is Ahead then, and Leave. handoff.go has a shorter way to wait.

// readLimit is how many entries Enter reads of each part of a queue, see entryNames. Up to so many it knows the
// whole queue. To find the last of more, the service would have to look at all.
const readLimit = 17

// Enter makes the entry and reads what is ahead in one transaction. The read
// comes before the put, so it returns what is ahead. Of a crowded queue it reads only the tail, see tail.go.
func (s *session) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	if err := s.store.closed(); err != nil {
		return driver.Entry{}, nil, err
	}
	prefix := s.store.prefix(q)
	id, first := s.names.next(prefix)
	h := &handle{key: prefix + id, asked: time.Now()}
	own := driver.Entry{Queue: q, ID: id, Session: s.ID(), Value: value, Handle: h}
	put := clientv3.OpPut(h.key, string(value), clientv3.WithLease(s.lease))
	crowded := q.Raw == "" && s.wasCrowded(prefix)
	var ops []clientv3.Op
	switch {
	case crowded:
		ops = append(s.swapTail(q, id), put)
	case q.Raw != "" || s.wasShort(prefix):
		ops = append(s.names.others(prefix, first), put)
	default:
		ops = append(s.names.others(prefix, first), put, s.replaceTail(q, id))
	}
	if !s.hasKey.Load() {
		ops = append(ops, s.putKey())
	}
	resp, err := s.commitOnce(ctx, h.key, ops)
	if err != nil {
		return own, nil, err
	}
	own, ahead, err := s.entered(ctx, own, resp, crowded)
	if errors.Is(err, driver.ErrGone) {
		s.names.gone(prefix, id)
	}
	return own, ahead, err
}

// commitOnce applies the operations that create an entry exactly once, see dedup.go. It retries until the outcome is
// known. If an earlier attempt has applied them, the reply has not Succeeded, and starts with a read of the entry.
func (s *session) commitOnce(ctx context.Context, key string, ops []clientv3.Op) (*clientv3.TxnResponse, error) {
	dedup, seen := s.dedup.take(), s.store.seen.Load()
	commit := func(ctx context.Context, ops ...clientv3.Op) (*clientv3.TxnResponse, error) {
		return s.store.client.Txn(ctx).If(clientv3.Compare(clientv3.Version(dedup.key), "=", dedup.version)).
			Then(ops...).Else(clientv3.OpGet(key), clientv3.OpGet(dedup.key)).Commit()
	}
	ops = append(ops, clientv3.OpPut(dedup.key, "", clientv3.WithLease(s.lease)))
	unsettled := false // an earlier attempt may have been applied, or may still be
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		start := time.Now()
		attempt, cancel := s.store.attempt(ctx)
		resp, err := commit(attempt, ops...)
		cancel()
		err = s.store.failed(err)
		if isAny(err, rpctypes.ErrNoSpace) {
			// The client library may have repeated a request that was about to time out.
			unsettled = unsettled || time.Since(start) > s.store.requestTimeout/2
			// etcd both applies and refuses a transaction that is under way when its space runs out.
			check := s.store.untilAnswered(ctx, func(ctx context.Context) (err error) {
				resp, err = commit(ctx)
				return err
			})
			if check != nil || !resp.Succeeded {
				err, unsettled = check, true
			}
		}
		switch {
		case err == nil:
			return resp, s.committed(dedup, seen, resp)
		case isAny(err, driver.ErrSessionOver, driver.ErrClosed), permanent(err) && !unsettled, ctx.Err() != nil:
			return nil, err
		}
		unsettled = true
	}
}

// committed checks the reply of commitOnce against the revision that was seen before the request.
func (s *session) committed(dedup dedupKey, seen int64, resp *clientv3.TxnResponse) error {
	if resp.Succeeded {
		s.dedup.applied(dedup)
		return s.store.checkRevision(seen, resp.Header.Revision-1) // the transaction has added one
	}
	kvs := resp.Responses[1].GetResponseRange().Kvs
	switch err := s.store.checkRevision(seen, resp.Header.Revision); {
	case err != nil:
		return err
	case len(kvs) == 0:
		return driver.ErrSessionOver // the key went with the lease
	case kvs[0].Version != dedup.version+1:
		return errRestored
	}
	s.dedup.applied(dedup)
	return nil
}

// entered reads the reply to the transaction that made the entry. If an earlier
// attempt had made it, its place has to be asked for.
func (s *session) entered(ctx context.Context, own driver.Entry, resp *clientv3.TxnResponse, crowded bool) (driver.Entry, *driver.Entry, error) {
	h := own.Handle.(*handle)
	s.store.see(resp.Header.Revision) // a member that is behind must not be asked for the place
	read := resp.Responses[0].GetResponseRange()
	if !resp.Succeeded {
		if len(read.Kvs) == 0 {
			return own, nil, driver.ErrGone // made by an earlier attempt, and removed since
		}
		s.made(&own, read.Kvs[0].CreateRevision, read.Kvs[0].ModRevision)
		ahead, err := s.place(ctx, own)
		return own, ahead, err
	}
	s.made(&own, resp.Header.Revision, resp.Header.Revision)
	if crowded {
		if last := s.store.last(read, own.Queue); last != nil {
			return own, last, nil
		}
		ahead, err := s.place(ctx, own)
		return own, ahead, err
	}
	last := s.store.last(replacedTail(resp), own.Queue)
	rest := resp.Responses[1].GetResponseRange()
	known, ahead := s.store.allAhead(append(read.Kvs, rest.Kvs...), own.Queue)
	s.noteLength(strings.TrimSuffix(h.key, own.ID), last == nil && len(read.Kvs)+len(rest.Kvs) < readLimit)
	switch {
	case !read.More && !rest.More:
		h.ahead, h.knowsAhead, h.dropTail = known, true, ahead == nil && last != nil
		own.Alone = ahead == nil
		return own, ahead, nil
	case last != nil && ahead != nil: // or else the queue may be long by foreign keys alone
		return own, last, nil
	}
	ahead, err := s.place(ctx, own)
	if err == nil && own.Queue.Raw == "" {
		s.noteTail(ctx, own)
	}
	return own, ahead, err
}

// made fills in the revisions of an entry, which was made with the session's key or after it.
func (s *session) made(own *driver.Entry, created, written int64) {
	own.Handle.(*handle).created = created
	own.Revision, own.Version = uint64(created), uint64(written)
	s.keyExists(created)
}

// allAhead are the keys of all entries in a queue, and the last of the entries.
func (s *store) allAhead(kvs []*mvccpb.KeyValue, q driver.Queue) (keys []string, last *driver.Entry) {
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

// place asks what is ahead until the service tells: to give up would leave the
// entry there.
func (s *session) place(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	var backoff retry.Backoff
	for {
		ahead, err := s.Ahead(ctx, own)
		if err == nil || isAny(err, driver.ErrGone, driver.ErrSessionOver, driver.ErrClosed) || ctx.Err() != nil {
			return ahead, err
		}
		backoff.Pause(ctx)
	}
}

// Await watches the entry's key from now on. A watch from an earlier revision
// would have to catch up, which the server lets it do every 100 ms only. So the
// watch is made first and the key read then, in a state that is not older than
// the watch: either the read or the watch sees the key go.
func (s *session) Await(ctx context.Context, other driver.Entry) error {
	stream := s.store.stream.Load()
	err := s.awaitOn(ctx, stream, other)
	if err != nil && mayBeStale(err) {
		s.moveStream(stream)
		err = s.awaitOn(ctx, s.store.stream.Load(), other)
	}
	return s.store.failed(err)
}

// awaitOn waits with a watch on the stream of the given number.
func (s *session) awaitOn(ctx context.Context, stream int64, other driver.Entry) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	made := make(chan clientv3.WatchChan, 1)
	done := make(chan struct{})
	defer close(done)
	if !s.running.Go(func() { s.watchEntry(other.Handle.(*handle).key, stream, made, done) }) {
		return driver.ErrClosed
	}
	var watch clientv3.WatchChan
	for {
		select {
		case watch = <-made:
		case <-ctx.Done():
			return ctx.Err()
		case resp, ok := <-watch:
			switch {
			case !ok:
				return errors.New("the watch was closed")
			case resp.Err() != nil:
				return resp.Err()
			case len(resp.Events) > 0:
				s.store.see(resp.Header.Revision)
				return nil
			case resp.Created:
				same, err := s.unchanged(ctx, other, resp.Header.Revision)
				if !same || err != nil {
					return err
				}
			}
		}
	}
}

// watchEntry keeps a watch on the key until done is closed. It does not end while
// the watch is being made, whatever the caller's context says: the client library
// would forget such a watch and leave it on the server.
func (s *session) watchEntry(key string, stream int64, made chan<- clientv3.WatchChan, done <-chan struct{}) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	made <- s.store.client.Watch(onStream(ctx, stream), key, clientv3.WithCreatedNotify())
	<-done
}

// unchanged reports whether the entry is as it was, as of the revision or later.
func (s *session) unchanged(ctx context.Context, other driver.Entry, revision int64) (bool, error) {
	unread := other.Revision == 0 // by Enter, which knows it from the tail
	var opts []clientv3.OpOption
	if !unread {
		opts = append(opts, clientv3.WithKeysOnly()) // which leaves out the lease too
	}
	now, err := s.store.read(ctx, revision, other.Handle.(*handle).key, opts...)
	if err != nil || len(now.Kvs) == 0 {
		return false, err
	}
	kv := now.Kvs[0]
	if unread {
		_, is := s.store.entry(kv, other.Queue) // others may have written the tail
		return is, nil
	}
	return kv.CreateRevision == other.Handle.(*handle).created && uint64(kv.ModRevision) == other.Version, nil
}

// Ahead reads the queue up to the own entry, latest first.
func (s *session) Ahead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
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
			return nil, s.missing(ctx)
		}
		for _, kv := range resp.Kvs[1:] {
			if ahead, ok := s.store.entry(kv, own.Queue); ok {
				return &ahead, nil
			}
		}
		if !resp.More {
			return nil, nil
		}
		resp, err = s.store.read(ctx, s.store.seen.Load(), prefix, opts...) // what is ahead is foreign: look at all
	}
}

// missing is why the own entry is not in its queue.
func (s *session) missing(ctx context.Context) error {
	resp, err := s.store.read(ctx, s.store.seen.Load(), s.key(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	return s.whyGone(resp.Kvs)
}

// whyGone is ErrGone or, if the session's key is not there either, ErrSessionOver.
func (s *session) whyGone(key []*mvccpb.KeyValue) error {
	if s.hasKey.Load() && len(key) == 0 {
		return driver.ErrSessionOver
	}
	return driver.ErrGone
}

// Update puts the key again, if it is still the one that Enter made. It compares the version too, so that a
// request that arrives late cannot undo a newer one. Only this session writes the key: another version comes from
// an earlier request whose reply was lost, or that etcd both applied and refused when its space ran out.
func (s *session) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	h := own.Handle.(*handle)
	ctx, cancel := s.store.attempt(ctx)
	defer cancel()
	put := clientv3.OpPut(h.key, string(value), clientv3.WithLease(s.lease))
	for {
		h.replacing.Store(max(h.replacing.Load(), own.Version))
		resp, err := s.ifUnchanged(ctx, own, put)
		refusal := err
		if isAny(err, rpctypes.ErrNoSpace) {
			resp, err = s.ifUnchanged(ctx, own)
		}
		switch {
		case err != nil:
			return own, refusal
		case resp.Succeeded && refusal != nil:
			return own, &driverError{driver.ErrRefused, refusal}
		case resp.Succeeded:
			own.Value, own.Version = value, uint64(resp.Header.Revision)
			return own, nil
		}
		present := resp.Responses[1].GetResponseRange().Kvs
		if len(present) == 0 || present[0].CreateRevision != h.created {
			return own, s.whyGone(resp.Responses[0].GetResponseRange().Kvs)
		}
		own.Version = uint64(present[0].ModRevision)
		// The right value is not enough while an earlier request that would replace this version may be in flight.
		if bytes.Equal(present[0].Value, value) && own.Version > h.replacing.Load() {
			own.Value = value
			return own, nil
		}
	}
}

// ifUnchanged does something if the entry has the version that it is known by. If not it
// reads the session's key, and the entry.
func (s *session) ifUnchanged(ctx context.Context, own driver.Entry, ops ...clientv3.Op) (*clientv3.TxnResponse, error) {
	h := own.Handle.(*handle)
	resp, err := s.store.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created),
			clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(own.Version))).
		Then(ops...).
		Else(clientv3.OpGet(s.key(), clientv3.WithKeysOnly()), clientv3.OpGet(h.key)).Commit()
	if err != nil {
		return nil, s.store.failed(err)
	}
	s.store.see(resp.Header.Revision)
	return resp, nil
}

// Leave deletes the key. A key of ours is never used twice, so its name is enough
// to know it by. Others may use theirs again, so their revision is compared.
func (s *session) Leave(ctx context.Context, own driver.Entry) error {
	err := s.remove(ctx, own)
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.names.gone(s.store.prefix(own.Queue), own.ID)
	}
	return err
}

func (s *session) remove(ctx context.Context, own driver.Entry) error {
	h := own.Handle.(*handle)
	ctx, cancel := s.store.attempt(ctx)
	defer cancel()
	switch {
	case h.dropTail || own.Session != s.ID():
		return s.leaveIfSame(ctx, own)
	case s.worthTelling(h):
		return s.leaveAndTell(ctx, own)
	}
	return s.leaveAlone(ctx, h)
}

// leaveAlone deletes the key, and does nothing else.
func (s *session) leaveAlone(ctx context.Context, h *handle) error {
	resp, err := s.store.client.Delete(ctx, h.key)
	if err != nil {
		return s.store.failed(err)
	}
	return s.left(ctx, resp.Header.Revision, resp.Deleted)
}

// left takes the reply to a request that has deleted so many keys.
func (s *session) left(ctx context.Context, revision, deleted int64) error {
	s.store.see(revision)
	if deleted == 0 {
		return s.missing(ctx)
	}
	return nil
}

// leaveIfSame deletes the key if it is still the one that is meant, and the queue's tail if that is no longer needed.
func (s *session) leaveIfSame(ctx context.Context, own driver.Entry) error {
	h := own.Handle.(*handle)
	ops := []clientv3.Op{clientv3.OpDelete(h.key)}
	if h.dropTail {
		ops = append(ops, clientv3.OpDelete(s.store.tail(own.Queue)))
	}
	resp, err := s.store.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created)).
		Then(ops...).Else(clientv3.OpGet(s.key(), clientv3.WithKeysOnly())).Commit()
	if err != nil {
		return s.store.failed(err)
	}
	s.store.see(resp.Header.Revision)
	if resp.Succeeded {
		return nil
	}
	return s.whyGone(resp.Responses[0].GetResponseRange().Kvs)
}
