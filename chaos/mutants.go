//go:build linux

package main

import (
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/mutant"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// A mutationTest describes a run that should detect a mutation. Zero values of ttl and longHoldOneIn keep the defaults.
type mutationTest struct {
	mutation      string
	wantChecks    []string // at least one of these must fail; if empty, no check may fail
	faults        []string
	duration      time.Duration
	ttl           time.Duration
	longHoldOneIn int           // see Options.Long
	loops         []worker.Loop // the default is two mutexes
}

// The durations of mutation tests.
const brief, extended = 8 * time.Second, 30 * time.Second

// mutationTests returns one test per mutation of a store.
func mutationTests(engine string) []mutationTest {
	switch {
	case engine == cluster.Etcd:
		return etcdMutationTests()
	case engine == cluster.PostgresStandby:
		return standbyMutationTests()
	case cluster.IsDatabase(engine):
		return databaseMutationTests()
	}
	return nil
}

func mutationNames(engine string) []string {
	var names []string
	for _, t := range mutationTests(engine) {
		names = append(names, t.mutation)
	}
	return names
}

// The mutations of a database. They run the real driver in a setup that breaks its guarantees.
const (
	volatileServer = "volatile"     // the server acknowledges writes that a crash or a failover undoes
	splitLeases    = "split-leases" // lease clients store their leases where queue clients do not look
)

// databaseMutationTests needs no control, because every other run on a database is one.
func databaseMutationTests() []mutationTest {
	return []mutationTest{
		{
			mutation: volatileServer, wantChecks: []string{"counter"}, faults: []string{"crash-server"}, duration: brief,
			loops: []worker.Loop{{Kind: history.Mutex, Name: "cool"}, {Kind: history.Counter, Name: "visits"}},
		},
		{
			mutation: splitLeases, wantChecks: []string{"exclusion"}, faults: []string{"slow-client"}, duration: time.Second,
			loops: []worker.Loop{{Kind: history.Mutex, Name: "cool"}, {Kind: history.Lease, Name: "cool"}},
		},
	}
}

// standbyMutationTests promotes a standby for which commits did not wait.
func standbyMutationTests() []mutationTest {
	return []mutationTest{{
		mutation: volatileServer, wantChecks: []string{"counter"}, faults: []string{failoverFault}, duration: time.Second,
		loops: []worker.Loop{{Kind: history.Mutex, Name: "cool"}, {Kind: history.Counter, Name: "visits"}, {Kind: history.Queue, Name: "work"}},
	}}
}

// etcdMutationTests tests package mutant. The correct driver is the control, and runs with the faults that expose the
// others. Some bugs need no particular fault, because abandoned waits are enough to trigger them.
func etcdMutationTests() []mutationTest {
	return []mutationTest{
		{mutation: mutant.None, faults: []string{"slow-client", history.ExpireSession, "late-replies"}, duration: extended},
		{mutation: mutant.NoRecheck, wantChecks: []string{"exclusion"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.UnlockByName, wantChecks: []string{"exclusion"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.LeftBehind, wantChecks: []string{"liveness"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.NoSessionCheck, wantChecks: []string{"exclusion"}, faults: []string{history.ExpireSession}, duration: 3 * extended / 2, ttl: 6 * time.Second, longHoldOneIn: 2},
		{mutation: mutant.MissingWatch, wantChecks: []string{"liveness"}, faults: []string{"slow-client"}, duration: brief},
		{mutation: mutant.KeyTwice, wantChecks: []string{"exclusion", "liveness"}, faults: []string{"slow-client"}, duration: extended},
		{
			mutation: mutant.IgnoreFreeze, wantChecks: []string{"freeze"}, faults: []string{"slow-client"}, duration: extended,
			loops: []worker.Loop{{Kind: history.Mutex, Name: history.FrozenPrefix + "cool"}, {Kind: history.Freezer, Name: history.FrozenPrefix}},
		},
		{mutation: mutant.LateDeadline, wantChecks: []string{"exclusion"}, faults: []string{"late-replies"}, duration: extended, ttl: 6 * time.Second},
	}
}

// options returns o with the test's settings applied.
func (t mutationTest) options(o Options) Options {
	o.Mutant, o.Faults, o.Duration = t.mutation, t.faults, t.duration
	if t.ttl > 0 {
		o.TTL = t.ttl
	}
	o.Long = t.longHoldOneIn
	o.Loops = t.loops
	if o.Loops == nil {
		o.Loops = []worker.Loop{{Kind: history.Mutex, Name: "hot"}, {Kind: history.Mutex, Name: "cool"}}
	}
	return o
}
