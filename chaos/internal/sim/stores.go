package sim

import "slices"

// A store is what a run simulates.
type store string

const (
	etcd      store = "etcd"
	zooKeeper store = "ZooKeeper"
	bare      store = "bare interface"
	txStore   store = "txstore"
)

// storeOf returns the store of a seed. The number of profiles in the list and workloadGroups are coprime, so every workload
// meets every profile.
func storeOf(seed uint64) store {
	if seed%2 == 0 {
		return txStore
	}
	profiles := []store{etcd, zooKeeper, bare, etcd, zooKeeper}
	return profiles[seed/2%uint64(len(profiles))]
}

func (s store) path(name string) string { return name + " on " + string(s) }

// Paths returns the names of the driver calls that a Cycle of seeds must run on particular stores.
func Paths() (paths []string) {
	for s, names := range map[store][]string{
		etcd:      {"Advance", "Verify", "Extend", "Reap of a hold", "ReadStopwatch", "CreateEntry", "RemoveIdle", "CountEmpty", "EnterBatch", "LeaveBatch"},
		zooKeeper: {"Advance", "Verify", "Extend", "Reap of a hold", "Reap of a waiter", "RemoveIdle", "CountEmpty", "EnterBatch", "LeaveBatch"},
		bare:      {"Extend"},
		txStore:   {"Combine"},
	} {
		for _, name := range names {
			paths = append(paths, s.path(name))
		}
	}
	return slices.Concat(paths, itemPaths(), oncePaths())
}
