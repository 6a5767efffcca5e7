package live

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// The maximum lengths, in bytes, of the names and kinds that lockctl writes. Other programs can write longer ones.
const (
	MaxName = 512
	MaxKind = 64
)

// refusalDecay is how often a limiter's count of recent refusals decreases.
const refusalDecay = 5 * time.Minute

// A Snapshot is one object at one revision. It is immutable, except for Cache.
type Snapshot struct {
	sortKey *sortKey // next to Key, so that a comparison touches one cache line

	Key         string // see [Key]
	Revision    uint64
	RowRevision uint64   // the last revision that affected the object's row in a list
	Backend     *Backend // the backend's status at Revision
	Object      recipes.Object
	Activity    Activity
	Flag        *Flag // nil if the object has no problem, or does not exist
	Stale       bool  // the backend was lost at Revision

	// Cache is where the model's reader keeps data derived from the snapshot, so that both are freed together.
	Cache atomic.Value
}

// init completes a snapshot at the model's current revision. prev is the snapshot that it replaces, or nil.
func (s *Snapshot) init(m *Model, b *backend, prev *Snapshot) {
	s.Revision, s.Backend = m.revisions.Revision, b.current()
	if s.RowRevision == 0 {
		s.RowRevision = s.Revision
	}
	if flag, ok := m.flags[s.Key]; ok && !s.Object.Gone() {
		s.Flag = new(flag)
	}
	if prev != nil {
		s.Key = prev.Key // share the string
	}
	if prev != nil && s.Object.Gone() { // a lingering object keeps its position
		s.sortKey = prev.sortKey
	} else {
		s.sortKey = newSortKey(s, m.Now)
	}
}

// clone returns an unpublished snapshot with the same content.
func (s *Snapshot) clone() *Snapshot {
	return &Snapshot{Key: s.Key, Object: s.Object, Activity: s.Activity, Stale: s.Stale}
}

// refreshAfter returns when the object will look different without having changed.
func (s *Snapshot) refreshAfter(now time.Time) (d time.Duration, ok bool) {
	d, ok = s.stateChangesAfter(now)
	if t := s.Activity.Trend; t != nil {
		if moves := t.refreshAfter(now); !ok || moves < d {
			return moves, true
		}
	}
	return d, ok
}

// stateChangesAfter returns when a limiter's traffic moves or its recent refusals decay, a delayed item becomes due, or
// a pause expires.
func (s *Snapshot) stateChangesAfter(now time.Time) (d time.Duration, ok bool) {
	if s.Activity.Traffic.active(now) && !s.Stale {
		return time.Second, true
	}
	if hasRecentRefusals(s.Object, now) {
		return now.Truncate(refusalDecay).Add(refusalDecay).Sub(now), true
	}
	if stored, isJob := s.Object.State.(recipes.JobState); isJob && stored.Control != nil {
		if j, _ := job.StateOf(s.Object); j.Pause != nil && !j.Pause.Until.IsZero() {
			return time.Until(j.Pause.Until), true // package job reads the system clock
		}
	}
	var at time.Time
	queue, _ := s.Object.State.(recipes.QueueState)
	if queue.Paused(now) && !queue.Pause.Until.IsZero() {
		at, ok = queue.Pause.Until, true
	}
	for _, item := range queue.Items {
		if item.State(now) == recipes.ItemDelayed && (!ok || item.Due.Before(at)) {
			at, ok = item.Due, true
		}
	}
	return at.Sub(now), ok
}

func hasRecentRefusals(o recipes.Object, now time.Time) bool {
	if s, ok := o.State.(recipes.LimiterState); !ok || s.Refused == nil {
		return false
	}
	s, _ := ratelimit.StateOf(o) // a malformed state has no refusals
	return slices.ContainsFunc(s.Refused, func(r ratelimit.Refused) bool { return !r.Shadow && r.Lately(now) > 0 })
}

// Key identifies an object across all backends. All kinds of lock with the same name have the same key.
func Key(backend string, o recipes.Object) string {
	return url.QueryEscape(backend) + "/" + string(o.Kind.Family()) + "/" + EscapeKey(o.Name)
}

// EscapeKey converts a name or an ID, which need not be UTF-8, to a unique ASCII string of bounded length.
func EscapeKey(id string) string {
	if len(id) <= MaxName {
		return url.QueryEscape(id)
	}
	hash := sha256.Sum256([]byte(id))
	return url.QueryEscape(id[:human.Short]) + "!" + hex.EncodeToString(hash[:]) // QueryEscape never returns a "!"
}

// IsLock reports whether kind is any kind of lock.
func IsLock(kind recipes.Kind) bool { return kind.Family() == recipes.KindLock }

// Recover returns the result of do. If do panics, it returns the result of fallback, which receives the escaped panic
// message. It keeps malformed data in one object from affecting the others.
func Recover[T any](do func() T, fallback func(message string) T) (result T) {
	defer func() {
		if p := recover(); p != nil {
			result = fallback(human.Escape(fmt.Sprint(p), human.Short))
		}
	}()
	return do()
}
