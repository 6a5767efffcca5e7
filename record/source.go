package record

import (
	"context"
	"iter"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Hold is a recorded hold, or a wait that has not resulted in one.
type Hold struct {
	Backend string // the backend's name, as given by the process that recorded it
	recipes.HoldRecord
}

// An Act is an audit entry: an operator action on one backend.
type Act struct {
	Backend string
	recipes.Act
}

// DefaultLimit is the default for [Query.Limit].
const DefaultLimit = 1000

// A Query filters the history. The zero value matches everything.
type Query struct {
	Name    string         // matches objects with exactly this name
	Prefix  string         // matches objects whose names start with this prefix
	Kinds   []recipes.Kind // KindLock matches all kinds of locks
	Backend string
	User    string // the login name of the holder, waiter or operator
	// Actions restricts audit entries to these actions. It does not apply to holds. An implementation of Source
	// that predates this field ignores it.
	Actions []recipes.Action
	// Part restricts Source.Holds to one item, shard or key. It does not apply to statistics or audit entries. An
	// implementation of Source other than Record may ignore it.
	Part string
	// Since and Until match the holds and waits that overlap this time range, and the actions within it.
	Since, Until time.Time
	// Limit is the maximum number of results. A negative value means no limit. Defaults to DefaultLimit.
	Limit int
}

// A Source provides read access to a history, either from a [Record] or through a console that has one.
type Source interface {
	// Holds returns the matching holds and waits, most recently requested first.
	Holds(ctx context.Context, q Query) iter.Seq2[Hold, error]
	// Acts returns the matching audit entries, newest first.
	Acts(ctx context.Context, q Query) iter.Seq2[Act, error]
	// Stats returns statistics for all matching holds. It ignores Query.Limit.
	Stats(ctx context.Context, q Query) (Stats, error)
}

// Stats are aggregate statistics for a set of holds.
type Stats struct {
	Holds   int64  // the number of holds granted
	GaveUp  int64  // the number of waits that ended without a hold
	Broken  int64  // the number of holds that were broken
	Expired int64  // the number of holds that ended with their session
	Unknown int64  // the number of holds that ended in an unknown way
	Waits   Times  // the wait times of granted holds
	Held    Times  // the durations of holds that have ended
	Hours   []Hour // holds per hour, excluding holds whose hour is unknown
	Names   []Name // the objects with the most holds, at most 10
}

// Times summarizes a set of durations: their number, mean, median, 99th percentile and maximum. Durations that
// are not known exactly are excluded.
type Times struct {
	Count                int64
	Mean, P50, P99, Most time.Duration
	// Approximate reports that P50 and P99 come from a histogram, and can differ from the exact values by up to
	// 0.4%. That happens only in histories of 100,000 holds or more. The other fields are always exact.
	Approximate bool
}

// An Hour counts the holds granted during one hour.
type Hour struct {
	Start time.Time
	Holds int64
}

// A Name counts the holds granted for one object.
type Name struct {
	Backend string
	Kind    recipes.Kind
	Name    string
	Holds   int64
}

// A Follower is the client interface that [Record.Follow] requires. [recipes.Client], [recipes.LeaseClient]
// and [recipes.UnfencedClient] implement it.
type Follower interface {
	Engine() string
	Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error]
}
