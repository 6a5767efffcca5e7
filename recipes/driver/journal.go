package driver

import "context"

// A Journal is a [Store] that retains recent changes and reports each of them, including changes made while no
// client was watching. In contrast, [Store.Watch] may skip short-lived states.
type Journal interface {
	// Follow reports the entries in scope as of a position, and then every later change in order. It runs
	// until ctx is done, and then returns the context's error.
	//
	// Like Watch, Follow calls sink from one goroutine at a time: Reset, a Put for each entry, Synced, and
	// then Puts and Deletes, with an occasional Reached. After Lost, it resumes where it stopped.
	//
	// If from is the zero value or belongs to another backend, Follow starts at the current state. A position
	// with an empty Service is assumed to belong to this backend. If the backend no longer retains the
	// position, Follow starts at the oldest available one. If that happens while it is following, it starts
	// again with Reset. Before Synced, it may then report a Delete with SessionOver for each entry that the snapshot
	// lacks because its session has ended.
	Follow(ctx context.Context, scope Scope, from Position, sink func(Event)) error
}

// A Position is a point in a backend's history of changes.
type Position struct {
	// Service is the identity that the backend reports, such as a cluster ID. Unlike addresses, it is stable.
	Service string
	// Epoch never decreases during the life of a backend. It restarts after a restore from a backup.
	Epoch uint64
	// Revision is the backend's latest revision at this position.
	Revision uint64
}
