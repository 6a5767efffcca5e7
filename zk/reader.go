package zk

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A queueReader reads the entries of one queue. A watching reader caches them, and rereads only those that changed.
type queueReader struct {
	zk        *zkSession
	queue     driver.Queue
	dir       string
	firstOnly bool   // read only the first entry
	behind    string // if an entry with this name exists, read only the entries behind it
	idsOnly   bool   // read no entries if their names determine their order
	bulk      bool   // the queue is one of many that are being read; see readWindows

	listed []string // a listing that replaces the reader's first one, or nil

	cache map[string]cachedEntry // by name
	fired chan struct{}          // receives when an entry's watch fires; nil if the reader does not watch
}

// A cachedEntry is an entry and the watch that invalidates it.
type cachedEntry struct {
	entry  driver.Entry
	denied bool   // the client may not read the value
	watch  *watch // nil if the reader does not watch
	stop   func() // unsubscribes the reader from the watch, which can outlive it
}

func newQueueReader(z *zkSession, q driver.Queue, dir string) *queueReader {
	return &queueReader{zk: z, queue: q, dir: dir, cache: map[string]cachedEntry{}}
}

// read returns the entries of the queue in order. If the reader watches, it also returns a watch that fires when
// an entry is added or removed; fired reports changed values.
//
// ZooKeeper can't list a node and read its children atomically, so read provides the property that grants depend on:
// each value is read after the listing, and after the deletion of every later entry that the result omits. An RWMutex
// reader that no longer sees a waiting writer therefore sees the Upgrade that relied on that writer to block readers.
//
// If listed entries have disappeared, a short queue is listed again a few times, which usually yields a consistent
// snapshot. A long queue changes too often for that. The result is empty only if a listing was empty, so a register
// that is being replaced never appears to have no value.
func (r *queueReader) read(ctx context.Context) ([]driver.Entry, *watch, error) {
	for try := 1; ; try++ {
		entries, changed, listed, err := r.readOnce(ctx)
		if err != nil || len(entries) == listed || len(entries) > 0 && (try >= maxReadAttempts || listed > maxConcurrentReads) {
			return entries, changed, err
		}
		if changed != nil && !changed.wait(ctx, nil, nil) { // the removal fires it
			return nil, nil, ctx.Err()
		}
	}
}

// readOnce lists the queue and reads its entries. listed also counts the entries that have disappeared since.
func (r *queueReader) readOnce(ctx context.Context) (entries []driver.Entry, changed *watch, listed int, err error) {
	names, changed, err := r.list(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	queue := parseContenders(names, r.queue.IsRegister())
	if r.firstOnly && !ambiguous(queue) {
		queue = queue[:min(1, len(queue))]
	}
	if r.behind != "" && !ambiguous(queue) {
		queue = queue[indexOf(queue, r.behind)+1:]
	}
	if r.idsOnly && !ambiguous(queue) {
		for _, c := range queue {
			entries = append(entries, entryOf(r.queue, c.name, wire.Node{}))
		}
		return entries, changed, len(queue), nil
	}
	present := make(map[string]bool, len(queue))
	var unread []string
	for _, c := range queue {
		present[c.name] = true
		if w := r.cache[c.name].watch; w == nil || w.ctx.Err() != nil { // only a watch keeps a cached value valid
			unread = append(unread, c.name)
		}
	}
	for name := range r.cache {
		if !present[name] {
			r.evict(name)
		}
	}
	if err := r.readBackward(ctx, unread, !ambiguous(queue)); err != nil {
		return nil, nil, 0, err
	}
	return r.entries(queue), changed, len(queue), nil
}

// readBackward reads entries in concurrent batches, from the end of the queue to its front. If an entry is gone, it
// rereads the entries ahead of it in the same batch. Each repetition has one entry fewer, so a busy queue can't starve
// the caller. Unless ordered is set, any entry may be ahead of any other.
func (r *queueReader) readBackward(ctx context.Context, names []string, ordered bool) error {
	gone := func(name string) bool {
		_, ok := r.cache[name]
		return !ok
	}
	for len(names) > 0 {
		start := 0
		if ordered {
			start = max(0, len(names)-maxConcurrentReads)
		}
		batch := names[start:]
		if err := r.readEntries(ctx, batch); err != nil {
			return err
		}
		stale := 0
		for i, name := range batch {
			switch {
			case !gone(name):
			case ordered:
				stale = i
			default:
				stale = len(batch)
			}
		}
		names = names[:start+len(slices.DeleteFunc(batch[:stale], gone))]
	}
	return nil
}

// entries returns the entries that still existed when they were read. If the server withholds the revision of an
// unreadable entry, entries uses the predecessor's plus one. An unreadable entry is also reported as modified, because
// Upgrade assumes that an unmodified entry that is not shared is a waiting writer.
func (r *queueReader) entries(queue []contender) []driver.Entry {
	entries := make([]driver.Entry, 0, len(queue))
	last := uint64(0)
	for _, c := range queue {
		s, ok := r.cache[c.name]
		if !ok {
			continue
		}
		if s.entry.Revision == 0 {
			s.entry.Revision, s.entry.Version = last+1, last+1
			r.cache[c.name] = s
		}
		last = s.entry.Revision
		if s.denied {
			s.entry.Version = max(s.entry.Version, last+1)
		}
		entries = append(entries, s.entry)
	}
	slices.SortFunc(entries, func(a, b driver.Entry) int { return cmp.Compare(a.Revision, b.Revision) })
	return entries
}

func (r *queueReader) list(ctx context.Context) (names []string, changed *watch, err error) {
	names, r.listed = r.listed, nil
	if names != nil {
		return names, nil, nil
	}
	if r.bulk {
		window := r.zk.windows.bulkListings
		if err := window.acquire(ctx); err != nil {
			return nil, nil, err
		}
		start := time.Now()
		defer func() { window.release(totalLen(names), time.Since(start)) }()
	}
	if r.fired != nil {
		return r.zk.watches.children(ctx, r.dir)
	}
	if r.behind != "" {
		if names := r.zk.handoffs.takeListing(r.dir, r.behind); names != nil {
			return names, nil, nil
		}
	}
	list, err := r.zk.children(ctx, r.dir)
	return list.Names, nil, err
}

// readEntries reads the named entries into the cache, and evicts those that no longer exist.
func (r *queueReader) readEntries(ctx context.Context, names []string) error {
	var window *readWindow
	switch {
	case r.bulk:
		window = r.zk.windows.bulkValues
	case len(names) > 1:
		window = r.zk.windows.entries
	}
	var mu sync.Mutex
	return parallel.For(ctx, len(names), maxConcurrentReads, func(ctx context.Context, i int) error {
		if err := window.acquire(ctx); err != nil {
			return err
		}
		start := time.Now()
		s, err := r.readEntry(ctx, names[i])
		window.release(len(s.entry.Value), time.Since(start))
		if err != nil && !errors.Is(err, gozk.ErrNoNode) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		r.evict(names[i])
		if err == nil {
			r.cache[names[i]] = s
		}
		return nil
	})
}

// readEntry reads one entry. An unreadable entry still counts, without its value, and a watching reader retries it
// periodically. An unreadable register is an error, because a register is useless without its value.
func (r *queueReader) readEntry(ctx context.Context, name string) (s cachedEntry, err error) {
	path := r.dir + "/" + name
	var n wire.Node
	if r.fired == nil {
		n, err = r.zk.get(ctx, path)
	} else {
		n, s.watch, err = r.zk.watches.entry(ctx, path, r.queue.IsRegister())
	}
	if errors.Is(err, driver.ErrDenied) && !r.queue.IsRegister() {
		s.denied = true
		n, err = r.zk.statUnreadable(ctx, path)
		if r.fired != nil {
			s.watch = timerWatch(retry.Jitter(deniedRetryInterval))
		}
	}
	if err != nil {
		return s, err
	}
	s.entry = entryOf(r.queue, name, n)
	if s.watch != nil {
		stop, release := context.AfterFunc(s.watch.ctx, func() { notify(r.fired) }), s.watch.use()
		s.stop = func() {
			stop()
			release()
		}
	}
	return s, nil
}

// forgetValues frees the cached values. Later reads return an entry without its value, unless it has changed.
func (r *queueReader) forgetValues() {
	for name, s := range r.cache {
		s.entry.Value = nil
		r.cache[name] = s
	}
}

func (r *queueReader) evict(name string) {
	if s := r.cache[name]; s.watch != nil {
		s.stop()
	}
	delete(r.cache, name)
}

// close unsubscribes from all watches.
func (r *queueReader) close() {
	for name := range r.cache {
		r.evict(name)
	}
}

func totalLen(names []string) (n int) {
	for _, name := range names {
		n += len(name)
	}
	return n
}

// notify sends on c without blocking.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
