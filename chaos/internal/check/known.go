package check

// The checks that fail because of a known bug.
const (
	// FrozenUpgrade fails because RWMutex.Upgrade ignores freezes.
	FrozenUpgrade = "frozen-upgrade"
	// MissedBreak fails because on etcd, ZooKeeper and the in-memory store, a holder that is disconnected while an
	// operator breaks its lock may never learn of the break.
	MissedBreak = "missed-break"
	// HiddenReader fails because an upgrade marks its entry as exclusive before it knows the result. Client.Inspect then
	// lists current readers as waiters, so Client.Ask neither notifies them nor waits for them.
	HiddenReader = "hidden-reader"
)

// KnownBugs lists the checks whose violations go into Result.Known, and so do not fail a run. To turn a check on,
// remove it from the list.
var KnownBugs = []string{FrozenUpgrade, MissedBreak, HiddenReader}
