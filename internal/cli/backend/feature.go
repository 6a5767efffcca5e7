package backend

import (
	"cmp"
	"strings"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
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
)

// unsupportedFormats are the messages of [Backend.Require]. The arguments are the name of the store and the names of
// the stores that do have the feature.
var unsupportedFormats = map[Feature]string{
	Semaphores:      "%s does not support semaphores: --at-most and --permits require %s",
	SharedLocks:     "%s does not support shared locks: --shared requires %s",
	CustomPaths:     "%s uses the lock name as the key: --path requires %s",
	Priorities:      "%s has no wait queue: --priority requires %s",
	ReleaseRequests: "%s does not support release requests: --release-when-asked requires %s",
	MultiLocks:      "%[1]s does not support holding several locks at once because it has no fencing tokens",
	Elections:       "%[1]s does not support elections because it has no fencing tokens to use as terms",
}

// If returns f if used is true, and no features otherwise.
func (f Feature) If(used bool) Feature {
	if used {
		return f
	}
	return NoFeatures
}

// Supports reports whether the backend's store has all of the given features.
func (b Backend) Supports(features Feature) bool { return b.Store.features&features == features }

// Require returns a usage error if the store lacks any of the features that a command's flags and arguments select.
// A command that always needs a feature sets Options.Require instead.
func (b Backend) Require(features Feature) error {
	missing := features &^ b.Store.features
	if missing == 0 {
		return nil
	}
	first := missing & -missing
	format := cmp.Or(unsupportedFormats[first], "%s supports only locks and elections: this command requires %s")
	return cmdutil.UsageErrorf(format, b.Store.Name, storesWith(first))
}

// checkCommand returns a usage error if the store lacks a feature without which the command cannot run at all.
func (b Backend) checkCommand(features Feature) error {
	if b.Supports(features) {
		return nil
	}
	problem := "supports only locks and elections"
	if features == ReleaseRequests {
		problem = "does not support release requests"
	}
	return cmdutil.UsageErrorf("%s %s: this command requires %s", b.Name(), problem, storesWith(features))
}

// storesWith names the stores that have the given features, such as "etcd or ZooKeeper".
func storesWith(features Feature) string {
	var names []string
	for _, s := range stores {
		if s.features&features == features {
			names = append(names, s.Name)
		}
	}
	return strings.Join(names, " or ")
}
