package zk

import (
	"context"
	"math"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A watcher misses the markers of releases while it is disconnected, which is also when an outage makes holders lose their
// locks. However, a queue's node counts the children that were ever created, and each marker is one of them. If the entries
// that have joined since explain the whole increase, no marker was created, so the entries that have vanished were lost.
// Any other count proves nothing, and the outcome stays unknown.

// maxCreated is the count at which Stat.Cversion, which is about twice as large, overflows.
const maxCreated = math.MaxInt32 / 2

// createdUpTo returns the number of children that a queue's node had ever had once the named entry was created.
func createdUpTo(name string) int {
	sequence, _ := parseSequence(name, false)
	return sequence + 1
}

// createdChildren returns the number of children that a node has ever had. Cversion counts creations and deletions.
func createdChildren(stat *gozk.Stat) int { return (int(stat.Cversion) + int(stat.NumChildren)) / 2 }

// lastSynced carries the state that a sink knows from one treeWatcher to the next.
type lastSynced struct{ queues map[string]*treeQueue }

// A missedChange describes a queue from which entries have vanished between two snapshots.
type missedChange struct {
	queue    driver.Queue
	vanished []*treeNode // the entries that would have left a marker
	created  int         // the result of createdChildren if none of them did
}

// missedChange compares a queue with its current state, which is nil if it has no entries.
func (q *treeQueue) missedChange(current *treeQueue) missedChange {
	change := missedChange{queue: q.queue, created: q.created}
	var nodes map[string]*treeNode
	if current != nil {
		nodes = current.nodes
	}
	for name, n := range q.nodes {
		if n.sent && n.revision != 0 && !n.released && marksRelease(name) && nodes[name] == nil {
			change.vanished = append(change.vanished, n)
		}
	}
	for name := range nodes {
		if createdUpTo(name) > q.created {
			change.created++
		}
	}
	return change
}

// reportMissedLosses sends a Delete for each entry of the last state that has provably been lost since. It must run
// between the snapshot and Synced.
func (t *treeWatcher) reportMissedLosses(ctx context.Context, last *lastSynced) error {
	var changes []missedChange
	var ops []wire.ReadOp
	for dir, q := range last.queues {
		if change := q.missedChange(t.queues[dir]); len(change.vanished) > 0 && q.created > 0 && change.created < maxCreated {
			changes, ops = append(changes, change), append(ops, wire.ReadOp{Path: dir})
		}
	}
	if err := t.values.read(ctx, ops); err != nil {
		return err
	}
	for i, change := range changes {
		if ops[i].Err != nil || createdChildren(ops[i].Node.Stat) != change.created {
			continue
		}
		for _, n := range change.vanished {
			if uint64(ops[i].Node.Stat.Czxid) <= n.revision { // otherwise, a new node has restarted the count
				t.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: change.queue, ID: n.name}, SessionOver: true})
			}
		}
	}
	return nil
}
