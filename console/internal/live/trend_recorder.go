package live

import (
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	maxOutages = 100 // per backend; older ones are merged
	// maxUnclaimed is how many items at the head of a queue are checked for completions whose claims were not observed.
	maxUnclaimed = 256
)

// A trendRecorder maintains the trends of one backend. It keeps them apart from the model, because a queue does not
// exist while it has neither items nor workers, and the model may evict it meanwhile. The zero value is ready to use.
type trendRecorder struct {
	mu       sync.Mutex        // acquired after the model's lock
	trends   map[string]*Trend // by key
	pruneAt  int               // the number of trends at which those of removed objects are pruned
	outages  []outage          // that have ended, oldest first
	live     bool
	lostAt   time.Time // when the current outage began; zero before the first sync
	reported bool      // the backend reports how claims end
}

type outage struct{ from, to time.Time }

// setLive records that the console has started or stopped observing the backend.
func (r *trendRecorder) setLive(live bool, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case live == r.live:
	case live:
		r.outages = append(r.outages, outage{r.lostAt, now})
		if len(r.outages) > maxOutages {
			r.outages[1].from = r.outages[0].from
			r.outages = slices.Delete(r.outages, 0, 1)
		}
	default:
		r.lostAt = now
	}
	r.live = live
}

// observed returns for how much of a period the backend was live. The caller must hold r.mu.
func (r *trendRecorder) observed(from, to time.Time) time.Duration {
	if !r.live {
		to = earlier(to, r.lostAt)
	}
	if !from.Before(to) {
		return 0
	}
	d := to.Sub(from)
	for _, o := range slices.Backward(r.outages) {
		if !o.to.After(from) {
			break
		}
		d -= max(earlier(o.to, to).Sub(later(o.from, from)), 0)
	}
	return max(d, 0)
}

// trend returns an object's trend, and creates it if necessary. The caller must hold r.mu.
func (r *trendRecorder) trend(key string, now time.Time) *Trend {
	if t := r.trends[key]; t != nil {
		return t
	}
	if len(r.trends) >= r.pruneAt {
		r.prune()
	}
	t := &Trend{recorder: r, since: now, changed: now, gone: true}
	r.trends[key] = t
	return t
}

// prune drops the trends of removed objects, except for the MaxRemoved that changed last.
func (r *trendRecorder) prune() {
	if r.trends == nil {
		r.trends = map[string]*Trend{}
	}
	gone := slices.DeleteFunc(slices.Collect(maps.Keys(r.trends)), func(key string) bool { return !r.trends[key].gone })
	slices.SortFunc(gone, func(a, b string) int { return r.trends[b].changed.Compare(r.trends[a].changed) })
	for _, key := range gone[min(len(gone), MaxRemoved):] {
		delete(r.trends, key)
	}
	r.pruneAt = len(r.trends) + max(MaxRemoved, len(r.trends)/8)
}

// record applies a change to the object's Traffic and Trend. The caller must hold the model's lock.
func (w *Watcher) record(c Change, a Activity) Activity {
	switch c.After.Kind {
	case recipes.KindQueue:
		a.Trend = w.trends.recordQueue(c)
	case recipes.KindLimiter:
		var limiter string
		a, limiter = w.trends.recordLimiter(c, a)
		if s := w.model.log.get(limiter); s != nil && !s.Object.Gone() {
			w.model.refresh(w.backend, s)
		}
	}
	return a
}

func (r *trendRecorder) recordQueue(c Change) *Trend {
	s, _ := c.After.State.(recipes.QueueState)
	pending := sort.Search(len(s.Items), func(i int) bool { return s.Items[i].Dead != "" }) // dead letters sort last
	dead := len(s.Items) - pending + s.Omitted[recipes.ItemDead]
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.trend(c.Key, c.At)
	t.gone = c.After.Gone()
	t.setDepth(c.At, Depth{int32(s.Total() - dead), int32(dead)})
	if r.live && !r.reported {
		t.count(c.At, Outcomes{Succeeded: inferCompleted(c)})
	}
	return t
}

// recordLimiter counts the tokens of a key in the trend of its limiter, because there can be too many keys for each to
// have a trend. If that limiter's page is out of date as a result, it also returns the limiter's key in the model.
func (r *trendRecorder) recordLimiter(c Change, a Activity) (_ Activity, outdated string) {
	before := a.Traffic
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.live { // the time of the change is unknown, so it is only a baseline
		a.Traffic = Traffic{}
	}
	a.Traffic = a.Traffic.add(c.After, c.At)
	var tokens Outcomes
	if r.live && (len(before.samples) > 0 || c.Before.Gone()) {
		tokens = a.Traffic.lastIncrease()
	}
	switch {
	case c.After.Gone():
		if a.Trend != nil {
			a.Trend.gone = true
		}
	case a.Traffic.Limiter() == "":
		a.Trend = r.trend(c.Key, c.At)
		a.Trend.gone = false
		a.Trend.count(c.At, tokens)
	default:
		if a.Trend != nil { // an operator configured the key before its first use
			a.Trend.gone, a.Trend = true, nil
		}
		key := Key(c.Backend, recipes.Object{Kind: recipes.KindLimiter, Name: a.Traffic.Limiter()})
		t := r.trend(key, c.At)
		if TenMinutes.slot(t.changed) < TenMinutes.slot(c.At) || !t.keyed {
			outdated = key
		}
		t.keyed = true
		t.count(c.At, tokens)
	}
	return a, outdated
}

// recordEvent counts the outcome of a claim. Unlike a watch, the event stream skips no changes.
func (r *trendRecorder) recordEvent(backend string, e recipes.Event, now time.Time) {
	h := e.Hold
	claimEnded := e.Type == recipes.EventHold && h.Kind == recipes.KindQueue && h.End != "" && !h.Granted.IsZero()
	if !claimEnded && e.Type != recipes.EventBegun && e.Type != recipes.EventSynced && e.Type != recipes.EventLost {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	count := func(o Outcomes) { r.trend(Key(backend, recipes.Object{Kind: h.Kind, Name: h.Name}), now).count(now, o) }
	switch {
	case !claimEnded:
		r.reported = e.Type == recipes.EventSynced // events that are replayed after an outage are not counted
	case !r.live || !r.reported:
	case h.End == recipes.EndUnknown: // the store keeps no log of changes
		r.reported = false
	case h.End == recipes.EndDone:
		count(Outcomes{Succeeded: 1})
	case h.End == recipes.EndReturned, h.End == recipes.EndDead, h.End == recipes.EndSession:
		count(Outcomes{Failed: 1})
	}
}

// inferCompleted estimates how many items were completed between two states of a queue. A claimed item cannot be
// removed, so it was completed if it has disappeared. A watch can skip a short claim, or report its end first, so the same
// applies to a ready item if a worker was free to claim it or had done so. Other items were removed by an operator.
func inferCompleted(c Change) int64 {
	before, _ := c.Before.State.(recipes.QueueState)
	after, _ := c.After.State.(recipes.QueueState)
	if after.Omitted != nil { // a missing item may still exist
		return 0
	}
	sameClaims := slices.EqualFunc(c.Before.Holders(), c.After.Holders(), func(a, b recipes.Entry) bool { return a.ID == b.ID })
	workerFree := (len(c.Before.Waiters()) > 0 || !sameClaims) && !before.Paused(c.At)
	missing := map[string]bool{}
	for i, item := range before.Items {
		if i < len(after.Items) && after.Items[i] == item { // most changes move no items
			continue
		}
		if state := item.State(c.At); state == recipes.ItemTaken ||
			state == recipes.ItemReady && len(missing) < maxUnclaimed && (workerFree || item.Attempts > 0) {
			missing[item.ID] = true
		}
	}
	for i := 0; i < len(after.Items) && len(missing) > 0; i++ {
		delete(missing, after.Items[i].ID)
	}
	return int64(len(missing))
}
