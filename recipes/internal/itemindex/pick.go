package itemindex

import (
	"hash/fnv"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/recipes/internal/splitmix"
)

// This file keeps busy workers from picking the same item. Random picks are not enough: while a watch lags, most items
// at the head of a worker's view have already been taken. Instead, rendezvous hashing ranks the active sessions for
// each item, and a worker picks an item for which it ranks first. The workers reach the same ranking without
// communicating. If they disagree, or run a version that picks at random, the only cost is a lost race.

const (
	// maxSpread limits how far from the head of the queue a worker picks an item.
	maxSpread = 64
	// recentWindow is how long an item that another process has finished counts toward the spread.
	recentWindow = 500 * time.Millisecond
	// rivalMemory is how long a session counts as active after it has added or removed a claim.
	rivalMemory = 2 * time.Second
	// rankPatience is how long a worker leaves an item to each session that ranks higher, which may be slow or gone.
	rankPatience = 250 * time.Millisecond
)

// rivals tracks the sessions that work on a queue, including this process's own.
type rivals struct {
	sessions map[string]*rival // by ID; "" stands for all unknown sessions
	claims   int               // of all sessions
	prunedAt time.Time

	finishedAt [maxSpread / 2]time.Time // a ring of the times at which other processes last finished an item
	next       int                      // the oldest element of finishedAt
}

type rival struct {
	hash     uint64
	claims   int
	activeAt time.Time
}

// addClaims records that a session has added n claims, or removed them if n is negative.
func (r *rivals) addClaims(session string, n int, now time.Time) {
	s := r.sessions[session]
	if s == nil {
		s = &rival{hash: hashText(session)}
		r.sessions[session] = s
	}
	s.claims, s.activeAt, r.claims = s.claims+n, now, r.claims+n
	if now.Sub(r.prunedAt) < rivalMemory {
		return
	}
	r.prunedAt = now
	for session, s := range r.sessions {
		if s.claims == 0 && now.Sub(s.activeAt) > rivalMemory {
			delete(r.sessions, session)
		}
	}
}

// finished records that another process has finished an item.
func (r *rivals) finished(now time.Time) {
	r.finishedAt[r.next], r.next = now, (r.next+1)%len(r.finishedAt)
}

// recent returns the number of items that other processes have finished within recentWindow, up to maxSpread/2.
func (r *rivals) recent(now time.Time) (n int) {
	for _, at := range r.finishedAt {
		if now.Sub(at) < recentWindow {
			n++
		}
	}
	return n
}

// spread returns the number of items at the head of the queue from which the session may pick.
func (r *rivals) spread(session string, now time.Time) int {
	busy := r.claims
	if own := r.sessions[session]; own != nil {
		busy -= own.claims
	}
	return min(1+2*max(busy, r.recent(now)), maxSpread)
}

// active returns the hashes of the other sessions that are likely to pick an item soon.
func (r *rivals) active(session string, now time.Time) (hashes []uint64) {
	for other, s := range r.sessions {
		if other != session && other != "" && now.Sub(s.activeAt) <= rivalMemory {
			hashes = append(hashes, s.hash)
		}
	}
	return hashes
}

// Pick returns the ID of an item near the head of the queue that other sessions are unlikely to pick. At least one item
// must be ready. The item is then skipped for a while; report the outcome of the claim with MarkWon, LostRace or Unskip.
func (x *Index) Pick(session string, now time.Time) (id string) {
	item := x.choose(session, now)
	x.markPicked(item, now)
	return item.id
}

// PickInOrder is like Pick, but returns the first ready item unless other workers are busy with a backlog.
func (x *Index) PickInOrder(session string, now time.Time) (id string) {
	if x.hasBacklog() && x.rivals.recent(now) > 0 {
		return x.Pick(session, now)
	}
	item := x.ready.items[0]
	x.markPicked(item, now)
	return item.id
}

// choose returns the ready item that the session should claim. There must be at least one.
func (x *Index) choose(session string, now time.Time) *indexedItem {
	own, others := hashText(session), x.rivals.active(session, now)
	head := x.head(x.rivals.spread(session, now))
	if len(others) == 0 { // any other workers have only just started, or the watch does not report sessions
		return head[rand.N(len(head))]
	}
	var best *indexedItem
	bestRank := len(others)
	for _, item := range head {
		if item.passedAt.IsZero() {
			item.passedAt = now
		}
		hash := hashItem(item)
		rank, weight := -int(now.Sub(item.passedAt)/rankPatience), itemWeight(hash, own)
		for _, other := range others {
			if itemWeight(hash, other) > weight {
				rank++
			}
		}
		if rank <= 0 {
			return item
		}
		// A worker that has no item of its own takes the last candidate, because the others start from the head.
		if rank <= bestRank {
			best, bestRank = item, rank
		}
	}
	return best
}

// LostRace records that a picked item was no longer available. With a backlog, that reveals another worker before the
// watch does.
func (x *Index) LostRace(now time.Time) {
	if x.hasBacklog() {
		x.rivals.finished(now)
	}
}

// hashText returns a hash that is the same in every process.
func hashText(text string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(text)) // never fails
	return h.Sum64()
}

// hashItem includes the ID, because the items of one commit can have the same position.
func hashItem(item *indexedItem) uint64 { return splitmix.Hash(item.First ^ hashText(item.id)) }

// itemWeight returns a session's weight for an item. The session with the highest weight ranks first.
func itemWeight(item, session uint64) uint64 { return splitmix.Hash(item ^ session) }
