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
	entry driver.Entry
	watch *watch      // nil if the reader does not watch
	stop  func() bool // the watch may outlast the reader, and then says nothing to it
}

func newQueueReader(z *zkSession, q driver.Queue, dir string) *queueReader {
	return &queueReader{zk: z, queue: q, dir: dir, seen: map[string]seenEntry{}}
}

// read returns the entries of the queue in order and, if the reader watches, a channel that is
// closed when there are others. That one of them has changed is told by fired.
//
// It returns them as they were at one moment: while entries go away between the listing and the
// reading it lists again, so a value that is replaced is never not there. After a few times it
// leaves it at that; what it returns then existed, if not all at once.
func (r *queueReader) read(ctx context.Context) ([]driver.Entry, <-chan struct{}, error) {
	for try := 0; ; try++ {
		entries, changed, whole, err := r.readOnce(ctx)
		if err != nil || whole || try >= 3 && len(entries) > 0 {
			return entries, changed, err
		}
		if changed == nil {
			continue
		}
		select {
		case <-changed: // it will be, by what has gone
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// readOnce lists and reads. It reports whether all that was listed is there.
func (r *queueReader) readOnce(ctx context.Context) (entries []driver.Entry, changed <-chan struct{}, whole bool, err error) {
	names, changed, err := r.list(ctx)
	if err != nil {
		return nil, nil, false, err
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
		if s, ok := r.seen[c.name]; !ok || s.watch != nil && s.watch.over.Err() != nil {
			unread = append(unread, c.name)
		}
	}
	for name := range r.seen {
		if !present[name] {
			r.forget(name)
		}
	}
	if err := r.readEntries(ctx, unread); err != nil {
		return nil, nil, false, err
	}
	entries = r.entries(queue)
	return entries, changed, len(entries) == len(queue), nil
}

// entries are those of the queue that were there when they were to be read. Of one that may not be read
// the service may not tell when it was made: after the one before it, at least.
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
