package console

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// sumsEvery is how often pages of the list are told new sums, while they change all the time.
const sumsEvery = 500 * time.Millisecond

// A tally counts what there is.
type tally struct {
	objects int
	held    int                  // locks that somebody holds
	waiting int                  // those who wait for locks
	items   int                  // of work queues, but for dead letters
	dead    int                  // dead letters
	kinds   map[recipes.Kind]int // objects of each kind
}

func newTally() tally { return tally{kinds: map[recipes.Kind]int{}} }

// add counts an object, or with sign -1 takes it out again.
func (t *tally) add(o recipes.Object, sign int) {
	if o.Gone() {
		return
	}
	t.objects += sign
	if t.kinds[o.Kind] += sign; t.kinds[o.Kind] == 0 {
		delete(t.kinds, o.Kind)
	}
	if isLock(o.Kind) {
		t.held += sign * min(1, o.Holding)
		t.waiting += sign * len(o.Waiters())
	}
	if s, ok := o.State.(recipes.QueueState); ok {
		dead := s.Count(time.Time{})[recipes.ItemDead]
		t.dead += sign * dead
		t.items += sign * (len(s.Items) - dead)
	}
}

// join adds what another tally has counted.
func (t *tally) join(other tally) {
	t.objects += other.objects
	t.held += other.held
	t.waiting += other.waiting
	t.items += other.items
	t.dead += other.dead
	for kind, n := range other.kinds {
		t.kinds[kind] += n
	}
}

// counted is what there is in a cluster, "" being all. It costs as much as there are clusters and kinds.
func (h *hub) counted(cluster string) tally {
	sum := newTally()
	for _, b := range h.cluster(cluster) {
		sum.join(b.count)
	}
	return sum
}

// total is how many objects a cluster has.
func (h *hub) total(cluster string) (objects int) {
	for _, b := range h.cluster(cluster) {
		objects += b.count.objects
	}
	return objects
}

// cluster returns the backends that are meant: one, or all.
func (h *hub) cluster(name string) []*backend {
	if name == "" {
		return h.backends
	}
	if b := h.backendOf(name); b != nil {
		return []*backend{b}
	}
	return nil
}

// recount has the counts follow a change.
func (h *hub) recount(b *backend, before, now *card) {
	var old recipes.Object
	if before != nil {
		old = before.object
		b.count.add(old, -1)
	}
	b.count.add(now.object, +1)
	h.counters.became(now.key, b.name, old, now.object, h.now())
	h.stir()
}

// sums are the parts that sum up objects: the summary, and the links by kind.
type sums map[sumsOf][]part

// sumsOf says what is summed up, and which kind the links say is chosen.
type sumsOf struct {
	cluster string
	kind    recipes.Kind
}

// maxSums is how many sums are kept for others. Viewers can ask for kinds that there are not.
const maxSums = 256

// of returns the parts, which are made if there are none.
func (s sums) of(of sumsOf, do func() []part) []part {
	parts, ok := s[of]
	if !ok {
		if len(s) >= maxSums {
			clear(s)
		}
		parts = do()
		s[of] = parts
	}
	return parts
}

// summary returns the parts that sum up objects, as of the present revision.
func (h *hub) summary(of sumsOf) []part {
	if h.sums == nil {
		h.sums = sums{}
	}
	return h.sums.of(of, func() []part {
		m := summaryModel{tally: h.counted(of.cluster)}
		for _, b := range h.cluster(of.cluster) {
			m.Leases = m.Leases || b.leases
			if c, ok := b.longest.Min(); ok && (m.Longest == nil || order{column: "held"}.before(c, m.Longest)) {
				m.Longest = c
			}
		}
		return []part{
			newPart(h.revision, "summary", summaryStrip(h.site, m)),
			newPart(h.revision, "kinds", kindLinks(newKindsModel(h.site, m.tally, listQuery{kind: of.kind}))),
		}
	})
}

// stir notes that the sums are out of date. Pages of the list are told new ones at once, or when the last are old enough.
func (h *hub) stir() {
	h.sums = nil
	if h.told == nil || h.tellSums != nil {
		return // so they will be told
	}
	tell := func() {
		h.told = nil
		h.wakePanes()
	}
	rest := sumsEvery - time.Since(h.toldAt)
	if rest <= 0 {
		tell()
		return
	}
	h.tellSums = time.AfterFunc(rest, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.tellSums = nil
		tell()
	})
}

// listSums are the parts of the list's page that sum up what there is, the summary in front.
func (h *hub) listSums(of sumsOf) []part {
	return append(slices.Clip(h.summary(of)), h.needPart(needsPart, maxNeeds))
}

// toldSums is listSums for the pages that are open: while much happens, those of a moment ago.
func (h *hub) toldSums(of sumsOf) []part {
	if h.told == nil {
		h.told, h.toldAt = sums{}, time.Now()
	}
	return h.told.of(of, func() []part { return h.listSums(of) })
}

// passing reports whether an object is a lock that is held, and meant to be free again
// soon: elections and jobs are led for as long as their processes live.
func passing(o recipes.Object) bool {
	return isLock(o.Kind) && o.Kind != recipes.KindElection && o.Kind != recipes.KindJob && o.Holding > 0 && !o.HeldSince.IsZero()
}
