package etcd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A listing is read in pages, because renewals share the connection and have to wait for any reply ahead of them. etcd
// limits a page only by its number of keys, so each page's size is predicted from the previous one.
const (
	// firstPageKeys is small because nothing is known about the values yet, and each can have 256 KiB.
	firstPageKeys = 16
	// firstQueuePageKeys applies to a single queue, whose entries are small and are read while a lock is acquired.
	firstQueuePageKeys = 2048
	maxPageKeys        = 4096
	// maxMixedPageKeys applies while the keys belong to several objects, whose sizes are unrelated.
	maxMixedPageKeys = 1024
	maxPageGrowth    = 16
	// maxConcurrentRanges is how many spaces a listing of a name prefix reads at once. Most of them are empty.
	maxConcurrentRanges = 8

	minPageBytes = 128 << 10
	maxPageBytes = 4 << 20
	// A page should take at most the TTL divided by pageTimeDivisor, which is half the timeout of a renewal, and at
	// most maxPageTime.
	pageTimeDivisor = 8
	maxPageTime     = time.Second
)

// A getFunc sends one read request.
type getFunc func(context.Context) (*clientv3.GetResponse, error)

func (s *store) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if kvs := s.takeHandoff(scope); kvs != nil {
		return s.appendEntries(nil, kvs, scope), nil
	}
	if scope.First && !scope.Prefix {
		resp, err := s.getWithRetry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
			if scope.ID != "" { // to find the first key, etcd loads all
				return s.get(ctx, s.scopePrefix(scope)+scope.ID)
			}
			return s.get(ctx, s.scopePrefix(scope), clientv3.WithFirstCreate()...)
		})
		if err != nil {
			return nil, err
		}
		if entries := s.appendEntries(nil, resp.Kvs, scope); len(entries) > 0 || !resp.More {
			return entries, nil
		}
	}
	parts := splitScope(scope)
	if len(parts) == 1 {
		return s.listRange(ctx, parts[0])
	}
	lists := make([][]driver.Entry, len(parts))
	err := parallel.For(ctx, len(parts), maxConcurrentRanges, func(ctx context.Context, i int) (err error) {
		lists[i], err = s.listRange(ctx, parts[i])
		return err
	})
	return slices.Concat(lists...), err
}

// listRange reads one range of keys, in pages.
func (s *store) listRange(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	for {
		var all []driver.Entry
		err := s.newPager(scope, 0).run(ctx, s.getWithRetry, func(entries []driver.Entry) { all = append(all, entries...) })
		switch {
		case err == nil:
			return all, nil
		case !isAny(err, rpctypes.ErrCompacted): // otherwise, start again at the current revision
			return nil, err
		}
	}
}

// takeHandoff returns the whole queue as of when readFirst found the entry scope.Behind to be first, or nil. It does so only once.
func (s *store) takeHandoff(scope driver.Scope) []*mvccpb.KeyValue {
	resp := s.lastHandoff.Load()
	if resp == nil || string(resp.Kvs[0].Key) != s.scopePrefix(scope)+scope.Behind {
		return nil
	}
	s.lastHandoff.CompareAndSwap(resp, nil)
	return resp.Kvs
}

// getWithRetry bounds each attempt, like withRetry. A large reply can be slow, so the timeout doubles after each
// attempt, as long as etcd still responds to a cheap probe.
func (s *store) getWithRetry(ctx context.Context, get getFunc) (*clientv3.GetResponse, error) {
	for limit := s.attemptTimeout(); ; limit = min(2*limit, maxListTimeout) {
		attempt, cancel := context.WithTimeout(ctx, limit)
		stop := context.AfterFunc(s.health.watchesMoved(), cancel) // the read may be on the same failed member
		resp, err := get(attempt)
		stop()
		timedOut := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !timedOut {
			return resp, err
		}
		probeCtx, cancel := context.WithTimeout(ctx, 2*s.attemptTimeout()) // the next member may be unreachable too
		err = s.probe(probeCtx)
		cancel()
		if err != nil {
			return nil, err
		}
	}
}

// get sends one linearizable read.
func (s *store) get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if err := s.checkOpen(); err != nil {
		return nil, err
	}
	defer s.health.expect(ctx)()
	resp, err := s.getFromVoter(ctx, key, opts...)
	if err != nil {
		return nil, s.mapError(err)
	}
	s.health.observeQuorum(resp.Header)
	s.observeRevision(resp.Header.Revision)
	return resp, nil
}

// appendEntries appends the entries in scope among kvs.
func (s *store) appendEntries(entries []driver.Entry, kvs []*mvccpb.KeyValue, scope driver.Scope) []driver.Entry {
	for _, kv := range kvs {
		q, ok := s.queueOf(string(kv.Key), scope)
		if !ok {
			continue
		}
		switch e, ok := s.entry(kv, q); {
		case ok:
			entries = append(entries, e)
		case scope.IDsOnly && kv.Value == nil && isEntryID(e.ID, q) && strings.Contains(e.ID, "-"): // see needsLease
			e.Session = ""
			entries = append(entries, e)
		}
	}
	return entries
}

// A pager reads a scope at one revision. It reads in key order, because etcd loads the whole range to sort it.
type pager struct {
	store    *store
	scope    driver.Scope
	revision int64  // 0 until the first page determines it
	end      string // the end of the scope's keys
	from, to string // the range of the next page
	keys     int    // the limit of the next page; 0 for none
	took     time.Duration

	readKeys, readBytes int // of all pages so far
}

// newPager returns a pager for the given revision, or for the current one if that is 0.
func (s *store) newPager(scope driver.Scope, revision int64) *pager {
	p := &pager{store: s, scope: scope, revision: revision, from: s.scopePrefix(scope), end: s.scopeEnd(scope)}
	p.to = p.end
	switch {
	case scope.Prefix:
		p.keys, p.scope.IDsOnly = firstPageKeys, false
	case !scope.IDsOnly:
		p.keys = firstQueuePageKeys
	}
	return p
}

// run passes all entries to report, a few whole queues at a time and at least once. It requests each page through send,
// which sets the timeout and may retry.
func (p *pager) run(ctx context.Context, send func(context.Context, getFunc) (*clientv3.GetResponse, error), report func([]driver.Entry)) error {
	var entries []driver.Entry
	for first, more := true, true; more; first = false {
		resp, err := p.next(ctx, send, !first)
		if err != nil {
			return err
		}
		p.revision = cmp.Or(p.revision, resp.Header.Revision)
		p.readKeys, p.readBytes = p.readKeys+len(resp.Kvs), p.readBytes+sizeOf(resp.Kvs...)
		entries = p.store.appendEntries(entries, resp.Kvs, p.scope)
		complete := len(entries)
		if more = p.advance(resp); more { // a queue's keys are adjacent, so only the last queue can continue
			for complete > 0 && entries[complete-1].Queue == entries[len(entries)-1].Queue {
				complete--
			}
		}
		sortQueues(entries[:complete])
		report(entries[:complete])
		entries = slices.Delete(entries, 0, complete)
	}
	return nil
}

// next reads the next page. The large listings of a store take turns, so that their pages don't add up.
func (p *pager) next(ctx context.Context, send func(context.Context, getFunc) (*clientv3.GetResponse, error), large bool) (*clientv3.GetResponse, error) {
	if large {
		select {
		case p.store.pageTurn <- struct{}{}:
			defer func() { <-p.store.pageTurn }()
		case <-ctx.Done():
			return nil, p.store.mapError(ctx.Err())
		}
	}
	return send(ctx, p.get)
}

// get sends one request for the next page.
func (p *pager) get(ctx context.Context) (*clientv3.GetResponse, error) {
	opts := []clientv3.OpOption{clientv3.WithRange(p.to), clientv3.WithLimit(int64(p.keys)), clientv3.WithRev(p.revision)}
	if p.scope.IDsOnly {
		opts = append(opts, clientv3.WithKeysOnly())
	}
	start := time.Now()
	resp, err := p.store.get(ctx, p.from, opts...)
	p.took = time.Since(start)
	if err != nil && p.keys > firstPageKeys { // the page may have been too large
		p.keys = firstPageKeys
	}
	if err == nil && p.scope.IDsOnly && slices.ContainsFunc(resp.Kvs, p.needsLease) {
		p.scope.IDsOnly = false
		return p.get(ctx)
	}
	return resp, err
}

// needsLease reports whether only its lease can show that kv is an entry. etcd 3.7 omits the leases along with the
// values. This driver's entries can be recognized by the hyphen in their IDs, but those of etcd's own recipes cannot.
func (p *pager) needsLease(kv *mvccpb.KeyValue) bool {
	q, ok := p.store.queueOf(string(kv.Key), p.scope)
	id := strings.TrimPrefix(string(kv.Key), p.store.prefix(q))
	return ok && kv.Lease == 0 && !q.IsRegister() && isEntryID(id, q) && !strings.Contains(id, "-")
}

// advance plans the page after resp, and reports whether there is one.
//
// Values of one object tend to have similar sizes. A page that follows one from a single object therefore may be large,
// but ends with that object, and the next object starts with a small page again.
func (p *pager) advance(resp *clientv3.GetResponse) (more bool) {
	if !resp.More {
		more = p.to != p.end
		p.from, p.to, p.keys = p.to, p.end, firstPageKeys
		return more
	}
	first, last := string(resp.Kvs[0].Key), string(resp.Kvs[len(resp.Kvs)-1].Key)
	p.from, p.to, p.keys = last+"\x00", p.end, min(p.affordableKeys(resp.Kvs), maxPageKeys)
	if !p.scope.Prefix || p.scope.Raw != "" {
		return true
	}
	switch group := p.store.keyGroup(last); group {
	case p.store.keyGroup(first):
		p.to = min(p.end, clientv3.GetPrefixRangeEnd(group))
	default:
		p.keys = min(p.keys, maxMixedPageKeys)
	}
	return true
}

// affordableKeys returns how many keys like those of the last page the connection can carry without delaying renewals.
func (p *pager) affordableKeys(kvs []*mvccpb.KeyValue) int {
	size := sizeOf(kvs...)
	speedup := float64(min(p.store.ttl/pageTimeDivisor, maxPageTime)) / float64(max(p.took, 1))
	bytes := min(max(speedup*float64(size), minPageBytes), maxPageBytes)
	return max(1, int(float64(len(kvs))*min(bytes/float64(size), maxPageGrowth)))
}

// sizeOf returns the bytes of the keys and values.
func sizeOf(kvs ...*mvccpb.KeyValue) (size int) {
	for _, kv := range kvs {
		size += len(kv.Key) + len(kv.Value)
	}
	return size
}

// keyGroup returns the prefix that key shares with the other parts of its object, or with its space if the object has no
// parts.
func (s *store) keyGroup(key string) string {
	space, name, found := strings.Cut(strings.TrimPrefix(key, s.root+"/"), "/")
	if !found {
		return s.root + "/" // a foreign key
	}
	separator := driver.Escape(driver.PartSeparator)
	if object, _, found := strings.Cut(name, separator); found {
		return s.root + "/" + space + "/" + object + separator
	}
	return s.root + "/" + space + "/"
}

// sortQueues sorts the entries of each queue, which must be adjacent, by revision.
func sortQueues(entries []driver.Entry) {
	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].Queue == entries[0].Queue {
			n++
		}
		slices.SortStableFunc(entries[:n], func(a, b driver.Entry) int { return cmp.Compare(a.Revision, b.Revision) })
		entries = entries[n:]
	}
}
