package zk

import (
	"cmp"
	"context"
	"path"
	"slices"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A watch on a queue's children fires at every removal, and only a listing of the whole queue sets it again. Thousands of detached
// waiters can leave together. The entries' own watches report that, so a long queue of them needs a listing only after an arrival,
// which a recursive watch reports.

const (
	// longQueue is the number of detachable entries above which a side connection is worthwhile.
	longQueue = 32
	// sideSetupTimeout limits how long a queue's updates wait for that connection.
	sideSetupTimeout = 2 * time.Second
)

func isLongQueue(entries []driver.Entry) bool {
	detachable := 0
	for _, e := range entries {
		if e.SharesSession {
			detachable++
		}
	}
	return detachable > longQueue
}

func entryNames(entries []driver.Entry) (names []string) {
	for _, e := range entries {
		names = append(names, e.ID)
	}
	return names
}

// followLongQueue does the work of watchQueue until the queue is short, and then returns nil. After an error, watchQueue
// takes over too.
func (w *nodeWatcher) followLongQueue(ctx context.Context, r *queueReader) error {
	setup, cancel := context.WithTimeout(ctx, sideSetupTimeout)
	defer cancel()
	side, err := w.store.spaceSide.acquire(setup, w.store)
	if err != nil {
		return err
	}
	defer side.release()
	inbox := &eventInbox{wake: make(chan struct{}, 1), wants: func(node string) bool {
		_, isEntry := parseSequence(node, false)
		return isEntry && path.Dir(node) == r.dir
	}}
	defer side.subscribe(inbox)()
	if err := side.conn.Watch(setup, r.dir); err != nil {
		return err
	}
	relist := time.NewTicker(retry.Jitter(relistInterval))
	defer relist.Stop()
	for {
		if r.listed == nil {
			if err := w.zk.sync(ctx); err != nil { // the side connection's server may be ahead
				return err
			}
		}
		entries, _, err := r.read(ctx)
		if err != nil || !w.report(ctx, queueUpdate{queue: r.queue, dir: r.dir, entries: entries}) {
			return cmp.Or(err, ctx.Err())
		}
		r.forgetValues()
		if len(entries) <= longQueue/2 {
			return nil
		}
		due := false
		select {
		case <-r.fired:
		case <-inbox.wake:
		case <-relist.C:
			due = true
		case <-side.conn.Done():
			return side.conn.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
		retry.Sleep(ctx, retry.Jitter(minListInterval))
		events, overflow := inbox.take()
		if overflow != nil {
			return overflow
		}
		if !due && !slices.ContainsFunc(events, func(ev nodeEvent) bool { return ev.kind == gozk.EventNodeCreated }) {
			r.listed = entryNames(entries)
		}
	}
}
