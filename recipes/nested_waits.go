package recipes

// FindNestedWaits returns the edges of the wait-for graph among objects of one backend: one [NestedWait] for each
// pair of a hold and a wait that keeps the holder from releasing it. An edge is omitted unless both of its locks are
// among the objects. See [Deadlock] for the waits that are recorded, and [FindDeadlocks] for the cycles.
func FindNestedWaits(objects []Object) (edges []NestedWait) {
	g := newWaitGraph(objects)
	for _, o := range objects {
		if o.Kind.Family() != KindLock {
			continue
		}
		for _, holder := range o.Holders() {
			seen := map[*graphWait]bool{} // a wait can list both a hold and its session
			for _, w := range g.blockersOf(o.Name, holder) {
				if seen[w] {
					continue
				}
				seen[w] = true
				var blocker Owner
				if w.lock.Holding > 0 {
					blocker = w.lock.Entries[0].Owner
				}
				edges = append(edges, w.describe(o.Name, blocker))
			}
		}
	}
	return edges
}

// ID identifies the wait within its lock. It is one of the lock's [Object.NestedWaits].
func (w NestedWait) ID() string {
	if w.record == nil {
		return ""
	}
	return w.record.id
}
