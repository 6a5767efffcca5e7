package backend

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/format/human"
)

// A Feature is a set of capabilities that only some stores have. Every store supports exclusive locks.
type Feature uint

// The features, in the order in which [Backend.Require] checks them.
const (
	Semaphores      Feature = 1 << iota
	SharedLocks             // read locks
	CustomPaths             // locks at a path that other programs also use
	Priorities              // election candidates with priorities
	ReleaseRequests         // "lockctl ask"
	Deadlocks               // deadlock detection
	Builds                  // build numbers
	MultiLocks              // several locks that are acquired together
	Elections
	WaitQueue // waiters are stored, in order, and can be listed
	AuditLog  // the store retains the latest operator actions
	Recipes   // queues, jobs, rate limits and all other recipes, through Conn.Recipes

	// NoFeatures is the empty set.
	NoFeatures Feature = 0
	// fencedFeatures are the features that require only fencing tokens.
	fencedFeatures = MultiLocks | Elections
	allFeatures    = Recipes<<1 - 1
	// databaseFeatures are the features of a SQL database or Redis. Its lease client has only fencedFeatures.
	databaseFeatures = allFeatures &^ CustomPaths
)

// unsupportedFormats are the messages of [Backend.Require]. The arguments are the name of the store and the names of
// the stores that do have the feature.
var unsupportedFormats = map[Feature]string{
	Semaphores:      "%s does not support semaphores: --at-most and --permits require %s",
	SharedLocks:     "%s does not support shared locks: --shared requires %s",
	CustomPaths:     "%s uses the lock name as the key: --path requires %s",
	Priorities:      "%s has no wait queue: --priority requires %s",
	ReleaseRequests: "%s does not support release requests: --release-when-asked requires %s",
	Deadlocks:       "%s does not detect deadlocks: --fail-on-deadlock requires %s",
	Builds:          "%s does not store build numbers: --build requires %s",
	MultiLocks:      "%[1]s does not support holding several locks at once because it has no fencing tokens",
	Elections:       "%[1]s does not support elections because it has no fencing tokens to use as terms",
}

// workarounds end the messages about a missing feature.
var workarounds = map[Feature]string{
	Semaphores:      `; on this store, give each permit its own lock name, and try each with "lockctl hold --try"`,
	SharedLocks:     "; on this store, omit --shared so that readers take turns",
	Priorities:      "; on this store, start the preferred candidate first",
	ReleaseRequests: `; on this store, stop the holder or use "lockctl break"`,
	Deadlocks:       "; on this store, use --timeout, or give all names to one hold",
	Recipes:         `; to run a scheduled job on this store, call "lockctl hold --try --min-hold DURATION" from cron`,
}

// checkLeases returns a usage error if only the URL's leases parameter keeps a database from having the features.
func (b Backend) checkLeases(features Feature) error {
	if !b.Store.leases || b.Supports(features) || features&^databaseFeatures != 0 {
		return nil
	}
	return cmdutil.UsageErrorf("with leases=true, %s supports only exclusive locks and elections: remove that parameter from the URL", b.Store.Name)
}

// If returns f if used is true, and no features otherwise.
func (f Feature) If(used bool) Feature {
	if used {
		return f
	}
	return NoFeatures
}

// Supports reports whether the backend's store has all of the given features. For Conn.Backend, it reports on the
// connection's client, which has fewer features if it is the lease client of a database.
func (b Backend) Supports(features Feature) bool { return b.Store.features&features == features }

// Require returns a usage error if the store lacks any of the features that a command's flags and arguments select.
// [Backend.Open] calls it for Options.Flags.
func (b Backend) Require(features Feature) error {
	missing := features &^ b.Store.features
	if missing == 0 {
		return nil
	}
	if err := b.checkLeases(features); err != nil {
		return err
	}
	first := missing & -missing
	format := cmp.Or(unsupportedFormats[first], "%s supports only locks and elections: this command requires %s")
	return cmdutil.UsageErrorf("%s%s", fmt.Sprintf(format, b.Store.Name, storesWith(first)), workarounds[first])
}

// checkCommand returns a usage error if the store lacks a feature without which the command cannot run at all.
func (b Backend) checkCommand(features Feature) error {
	if b.Supports(features) {
		return nil
	}
	if err := b.checkLeases(features); err != nil {
		return err
	}
	problem := "supports only " + strings.Replace(b.Store.Recipes(), ", ", " and ", 1)
	if features == ReleaseRequests {
		problem = "does not support release requests"
	}
	return cmdutil.UsageErrorf("%s %s: this command requires %s%s", b.Store.Name, problem, storesWith(features), workarounds[features])
}

// storesWith names the stores that have the given features, such as "etcd or ZooKeeper".
func storesWith(features Feature) string {
	var names []string
	for _, s := range stores {
		if s.features&features == features {
			names = append(names, s.Name)
		}
	}
	return human.JoinWords(names, "or")
}

// LeasesHint ends a message about missing tables, which a database that has only lease clients never gets. It may be empty.
func (b Backend) LeasesHint() string {
	if b.Store.database == nil || b.Store.leases {
		return ""
	}
	return "; if it has only lease clients, add leases=true to the URL"
}
