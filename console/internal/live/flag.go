package live

// A Flag summarizes an object's worst problem. It is part of the object's snapshot, so that a row is rendered and sent
// again when its problem changes. A [Mirror] does not copy flags, because its users may see fewer problems.
type Flag struct {
	Title        string
	Critical     bool
	Acknowledged bool
}

// SetFlags replaces all flags, which are indexed by key, and publishes the objects whose flag has changed. It always
// uses up a revision, so that the caller can number its new list of problems in the sequence of the model's changes.
func (m *Model) SetFlags(flags map[string]Flag) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.revisions.Revision++
	var changed []string
	for key, flag := range flags {
		if m.flags[key] != flag {
			changed = append(changed, key)
		}
	}
	for key := range m.flags {
		if _, ok := flags[key]; !ok {
			changed = append(changed, key)
		}
	}
	m.flags = flags
	m.republish(changed)
}
