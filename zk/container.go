package zk

import (
	"context"
	"errors"
	"path"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A queue's container exists only while the queue is in use, and for up to a minute afterward. One transaction can create it with
// the first entry, but fails if it exists, and a plain create fails if it doesn't. Each failure costs a round trip and a commit, so
// the session guesses: a queue that it has used recently has a container, and any other is like the last one in its space.
//
// By default, the server deletes only 10,000 empty containers per minute. A session that keeps using new names therefore
// deletes them itself, in the background. A release can't do that, because it would fail whenever a waiter has joined.

const (
	// A containerLog starts a new generation after generationSize queues, or after generationTime.
	generationSize = 128
	generationTime = 15 * time.Second
	// singleUseChanges is how often the children of a container change for one entry and its release marker.
	singleUseChanges = 4
	containerSample  = 8 // see removeContainers
)

// A containerLog is what a session knows about containers. It is safe for concurrent use.
type containerLog struct {
	mu sync.Mutex
	// The queues that the session has used in the last two generations. A value is true if the container is disposable,
	// because the session's last entry created it.
	current, previous map[string]bool
	started           time.Time       // of the current generation
	wasMissing        map[string]bool // by the path of a space, for the last of its queues that was not in a generation
}

// probablyMissing reports whether the container at dir probably does not exist.
func (l *containerLog) probablyMissing(dir string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.usedRecentlyLocked(dir) && l.wasMissing[path.Dir(dir)]
}

func (l *containerLog) usedRecentlyLocked(dir string) bool {
	_, current := l.current[dir]
	_, previous := l.previous[dir]
	age := time.Since(l.started)
	return current && age < 2*generationTime || previous && age < generationTime
}

// learn records whether a new entry found its container missing.
func (l *containerLog) learn(dir string, missing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wasMissing == nil {
		l.wasMissing = map[string]bool{}
	}
	if !l.usedRecentlyLocked(dir) {
		l.wasMissing[path.Dir(dir)] = missing
	}
}

// use adds a queue to the current generation. If that is full, it returns the disposable containers of the one before that have
// not been used since.
func (l *containerLog) use(dir string, disposable bool) (unused []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch age := time.Since(l.started); {
	case age >= 2*generationTime:
		l.previous, l.current, l.started = nil, map[string]bool{}, time.Now()
	case len(l.current) >= generationSize:
		for old, wasDisposable := range l.previous {
			if _, again := l.current[old]; wasDisposable && !again && old != dir {
				unused = append(unused, old)
			}
		}
		fallthrough
	case age >= generationTime:
		l.previous, l.current, l.started = l.current, map[string]bool{}, time.Now()
	}
	l.current[dir] = disposable
	return unused
}

// tracksContainer reports whether the session's containerLog covers dir. Other programs own the paths outside the root, and
// go-zookeeper can't create a container in a transaction.
func (s *session) tracksContainer(dir string) bool {
	return s.zk.conn.transport != nil && (path.Dir(path.Dir(dir)) == s.store.opts.Root || s.store.isGroup(path.Dir(dir)))
}

// sendGuessingDir is like sendCreate, but can also create the queue's container. If its guess is wrong, it sends a second request.
func (s *session) sendGuessingDir(ctx context.Context, a *attempt, value []byte) (c createResult, err error) {
	if a.foreign || !s.tracksContainer(a.dir) {
		return s.sendCreate(ctx, a, value)
	}
	missing := s.zk.containers.probablyMissing(a.dir)
	if !missing {
		c, err = s.sendCreate(ctx, a, value)
		missing = errors.Is(c.err, gozk.ErrNoNode)
	}
	if missing {
		c, err = s.sendCreateWithDir(ctx, a, value)
		if isRefused(c.err) && !errors.Is(c.err, gozk.ErrNoNode) { // it exists, or the client may only use existing ones
			c, err = s.sendCreate(ctx, a, value)
		}
	}
	space := path.Dir(a.dir)
	if space != s.store.spacePath(driver.SpaceShard) { // shards are new only once, and later move together
		s.zk.containers.learn(a.dir, c.withDir || errors.Is(c.err, gozk.ErrNoNode))
	}
	if space != s.store.spacePath(driver.SpaceOnce) { // a key's container is deleted with its last entry
		s.recordUse(a.dir, c.withDir) // recordLeft misses detached holds, whose release has no session
	}
	return c, err
}

// sendCreateWithDir is like sendCreate, but creates the queue's container in the same transaction. That needs the pipeline.
func (s *session) sendCreateWithDir(ctx context.Context, a *attempt, value []byte) (createResult, error) {
	txn, stats := wire.Multi(s.enterOps(a, a.nextPrefix(), value, true)), existsRequests(a.thenStat)
	defer s.switchIfUnanswered().Stop()
	switch err := s.zk.sendAll(ctx, append([]*wire.Request{txn}, stats...)...); {
	case errors.Is(err, batch.ErrDeclined):
		return s.sendCreate(ctx, a, value)
	case err != nil:
		return createResult{}, err
	}
	result, err := txn.Outcome()
	if err != nil {
		return createResult{err: err}, nil
	}
	c := createdWithDir(result.Paths[1], txn.Zxid())
	c.childless = childless(stats)
	return c, nil
}

// createdWithDir returns the result for a node whose transaction also created its container.
func createdWithDir(node string, zxid int64) createResult {
	return createResult{path: node, czxid: uint64(zxid), list: wire.Listing{Names: []string{path.Base(node)}}, withDir: true}
}

// recordLeft updates the containerLog after the removal of an entry.
func (s *session) recordLeft(e driver.Entry) {
	if own, ours := e.Handle.(*ownNode); ours && s.tracksContainer(path.Dir(own.path)) {
		s.recordUse(path.Dir(own.path), own.createdDir)
	}
}

// recordUse updates the containerLog, and starts deleting the containers that have gone out of use.
func (s *session) recordUse(dir string, disposable bool) {
	if unused := s.zk.containers.use(dir, disposable); len(unused) > 0 {
		s.zk.conn.calls.Go(func() { // exits when the server replies or the session ends
			_ = s.removeContainers(s.zk.ctx, unused) // the server deletes them eventually
		})
	}
}

// removeContainers deletes the containers that are empty and have had only one entry. Any other is likely to be used again. To
// check each would slow down the client's locks by a quarter, so a sample decides until a deletion fails.
func (s *session) removeContainers(ctx context.Context, dirs []string) error {
	sample := dirs[:min(len(dirs), containerSample)]
	usedOnce, err := s.filterUsedOnce(ctx, sample)
	if err == nil && len(usedOnce) == len(sample) {
		dirs, err = s.deleteUntilRefused(ctx, dirs)
	}
	for try := 0; try < maxBatchAttempts && len(dirs) > 0 && err == nil; try++ {
		if dirs, err = s.filterUsedOnce(ctx, dirs); err == nil {
			dirs, err = s.deleteUntilRefused(ctx, dirs)
		}
	}
	return err
}

// filterUsedOnce returns the containers that are empty and have had exactly one entry.
func (s *session) filterUsedOnce(ctx context.Context, dirs []string) (usedOnce []string, err error) {
	stats, err := s.zk.statEach(ctx, dirs)
	for i, stat := range stats {
		if stat != nil && stat.NumChildren == 0 && stat.Cversion > 0 && stat.Cversion <= singleUseChanges {
			usedOnce = append(usedOnce, dirs[i])
		}
	}
	return usedOnce, err
}

// deleteUntilRefused deletes nodes in few transactions. If the server refuses one, it returns the nodes that remain.
func (s *session) deleteUntilRefused(ctx context.Context, nodes []string) (rest []string, err error) {
	ops := make([]any, len(nodes))
	for i, node := range nodes {
		ops[i] = &gozk.DeleteRequest{Path: node, Version: anyVersion}
	}
	for len(ops) > 0 {
		// They are not worth a trial of a larger request, which can cost a reconnect.
		members, _ := batch.Fit(ops, int(s.store.requestLimit.accepted.Load()), func(op any) int { return wire.Size([]any{op}) })
		txn := wire.Multi(members)
		if err := s.zk.sendAll(ctx, txn); err != nil {
			return nil, err
		}
		if _, err := txn.Applied(); isRefused(err) {
			return nodes[len(nodes)-len(ops):], nil
		} else if err != nil {
			return nil, err
		}
		ops = ops[len(members):]
	}
	return nil, nil
}
