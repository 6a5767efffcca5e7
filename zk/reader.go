package zk

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A queueReader reads the entries of one queue. If it watches, it can read again, and then
// reads only what has changed.
type queueReader struct {
	zk     *zkSession
	queue  driver.Queue
	dir    string
	first  bool   // only the first entry is wanted
	behind string // only those behind the entry of this name are, if it is there

	seen  map[string]seenEntry // by name
	fired chan struct{}        // has a value when an entry's watch has fired; nil if it does not watch
}

// A seenEntry is an entry as it was read, with the watch that fires when it is so
// no more.
type seenEntry struct {
	entry  driver.Entry
	denied bool        // its value may not be read
	watch  *watch      // nil if the reader does not watch
	stop   func() bool // the watch may outlast the reader, and then says nothing to it
}

func newQueueReader(z *zkSession, q driver.Queue, dir string) *queueReader {
	return &queueReader{zk: z, queue: q, dir: dir, seen: map[string]seenEntry{}}
}

// read returns the entries of the queue in order. If the reader watches, it also returns a channel
// that is closed when an entry is added or removed; fired reports changed values.
//
// ZooKeeper can't list a node and read its children atomically, so read provides the property that
// grants depend on: every value is read after the listing, and after each entry behind it that the
// result omits was gone. An RWMutex reader that no longer sees a waiting writer therefore sees the
// Upgrade that relied on that writer to keep readers out.
//
// If listed entries have disappeared, a short queue is listed again a few times, which usually yields
// the members of one moment. A long queue seldom stands still for long enough. The result is empty only
// if a listing was, so a register that is being replaced never appears to have no value.
func (r *queueReader) read(ctx context.Context) ([]driver.Entry, <-chan struct{}, error) {
	for try := 1; ; try++ {
		entries, changed, listed, err := r.readOnce(ctx)
		if err != nil || len(entries) == listed || len(entries) > 0 && (try >= mostReads || listed > readers) {
			return entries, changed, err
		}
		if changed == nil {
			continue
		}
		select {
		case <-changed: // the removal closes it
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// readOnce lists the queue and reads its entries. listed also counts the entries that have disappeared since.
func (r *queueReader) readOnce(ctx context.Context) (entries []driver.Entry, changed <-chan struct{}, listed int, err error) {
	names, changed, err := r.list(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	queue := contenders(names, r.queue.IsRegister())
	if r.first && !ambiguous(queue) {
		queue = queue[:min(1, len(queue))]
	}
	if r.behind != "" && !ambiguous(queue) {
		queue = queue[find(queue, r.behind)+1:]
	}
	present := make(map[string]bool, len(queue))
	var unread []string
	for _, c := range queue {
		present[c.name] = true
		if w := r.seen[c.name].watch; w == nil || w.over.Err() != nil { // only a watch keeps a cached value valid
			unread = append(unread, c.name)
		}
	}
	for name := range r.seen {
		if !present[name] {
			r.forget(name)
		}
	}
	if err := r.readBackward(ctx, unread, !ambiguous(queue)); err != nil {
		return nil, nil, 0, err
	}
	return r.entries(queue), changed, len(queue), nil
}

// readBackward reads entries in concurrent batches, from the end of the queue to its front. If an
// entry is gone, the entries of its batch that are ahead of it are read again. Each repetition has one
// entry fewer, so a busy queue can't starve the caller. Unless ordered is set, any entry may be ahead
// of any other.
func (r *queueReader) readBackward(ctx context.Context, names []string, ordered bool) error {
	gone := func(name string) bool {
		_, ok := r.seen[name]
		return !ok
	}
	for len(names) > 0 {
		start := 0
		if ordered {
			start = max(0, len(names)-readers)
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

// entries returns the entries that still existed when they were read. The server may withhold the
// revision of an entry that may not be read; it is larger than its predecessor's. Such an entry is reported
// as modified, because Upgrade assumes that an unmodified entry that is not shared is a waiting writer.
func (r *queueReader) entries(queue []contender) []driver.Entry {
	entries := make([]driver.Entry, 0, len(queue))
	last := uint64(0)
	for _, c := range queue {
		s, ok := r.seen[c.name]
		if !ok {
			continue
		}
		if s.entry.Revision == 0 {
			s.entry.Revision, s.entry.Version = last+1, last+1
			r.seen[c.name] = s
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

func (r *queueReader) list(ctx context.Context) ([]string, <-chan struct{}, error) {
	if r.fired != nil {
		return r.zk.watches.children(ctx, r.dir)
	}
	if r.behind != "" {
		if names := r.zk.turns.takeListing(r.dir, r.behind); names != nil {
			return names, nil, nil
		}
	}
	list, err := r.zk.children(ctx, r.dir)
	return list.names, nil, err
}

// readEntries reads entries, of which some may have gone.
func (r *queueReader) readEntries(ctx context.Context, names []string) error {
	var mu sync.Mutex
	return each(ctx, len(names), func(ctx context.Context, i int) error {
		s, err := r.readEntry(ctx, names[i])
		if err != nil && !errors.Is(err, gozk.ErrNoNode) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		r.forget(names[i])
		if err == nil {
			r.seen[names[i]] = s
		}
		return nil
	})
}

// readEntry reads an entry. One that may not be read is in the queue all the same, without its value;
// it is tried again now and then. A register is nothing without its value.
func (r *queueReader) readEntry(ctx context.Context, name string) (s seenEntry, err error) {
	path := r.dir + "/" + name
	var n node
	if r.fired == nil {
		n, err = r.zk.get(ctx, path)
	} else {
		n, s.watch, err = r.zk.watches.entry(ctx, path)
	}
	if errors.Is(err, driver.ErrDenied) && !r.queue.IsRegister() {
		s.denied = true
		n, err = r.zk.closed(ctx, path)
		if r.fired != nil {
			s.watch = newWatch(watchKey{})
			time.AfterFunc(retry.Jitter(deniedEvery), s.watch.fire)
		}
	}
	if err != nil {
		return s, err
	}
	s.entry = entryOf(r.queue, name, n)
	if s.watch != nil {
		s.stop = context.AfterFunc(s.watch.over, func() { poke(r.fired) })
	}
	return s, nil
}

func (r *queueReader) forget(name string) {
	if s := r.seen[name]; s.watch != nil {
		s.stop()
	}
	delete(r.seen, name)
}

// close lets go of the watches, which stay until they fire.
func (r *queueReader) close() {
	for name := range r.seen {
		r.forget(name)
	}
}

// poke has a channel with room for one value hold one.
func poke(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
