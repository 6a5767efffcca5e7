package check

import (
	"slices"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A queue entry has a range of fencing tokens, and uses the next one for each handoff within its process. The range
// starts at the entry's revision times 2^localHandoffBits, except for the locks of a store with joint tokens.

// localHandoffBits is the number of low bits in a fencing token that count the handoffs within a process. It must match
// package recipes.
const localHandoffBits = 12

// jointKinds lists the kinds whose queues belong to a lock, and so may have joint tokens.
var jointKinds = []string{
	history.Mutex, history.Writer, history.Reader, history.Semaphore, history.Election, history.Seized, history.Job, history.Detached,
}

// entryIssues reports whether token belongs to the lock entry whose first token is first.
func (t *timeline) entryIssues(first, token uint64) bool {
	if t.jointTokens {
		return first <= token && token < first+driver.JointTokens
	}
	return first>>localHandoffBits == token>>localHandoffBits
}

// markHandoffs sets op.localHandoff. A joint token can start anywhere, so only its predecessor reveals a handoff.
func (t *timeline) markHandoffs() {
	type localLock struct{ proc, name string }
	first := map[localLock][]uint64{} // the first tokens of the latest entries
	const maxEntries = 8              // more than a process has in one queue
	for _, o := range t.ops {
		if !t.jointTokens || !slices.Contains(jointKinds, o.kind) {
			o.localHandoff = o.token&(1<<localHandoffBits-1) != 0
			continue
		}
		lock := localLock{o.key.proc, o.name}
		entries := first[lock]
		o.localHandoff = slices.ContainsFunc(entries, func(first uint64) bool { return t.entryIssues(first, o.token) })
		if !o.localHandoff {
			first[lock] = append(entries[max(0, len(entries)+1-maxEntries):], o.token)
		}
	}
}
