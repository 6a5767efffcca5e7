//go:build linux

package main

import (
	"time"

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
	longHoldOneIn int // see Options.Long
}

// mutationTests returns one test per mutation. The correct driver is the control, and runs with the faults that expose
// the others. Some bugs need no particular fault, because abandoned waits are enough to trigger them.
func mutationTests() []mutationTest {
	const brief, extended = 8 * time.Second, 30 * time.Second
	return []mutationTest{
		{mutation: mutant.None, faults: []string{"slow-client", history.ExpireSession, "late-replies"}, duration: extended},
		{mutation: mutant.NoRecheck, wantChecks: []string{"exclusion"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.UnlockByName, wantChecks: []string{"exclusion"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.LeftBehind, wantChecks: []string{"liveness"}, faults: []string{"slow-clients"}, duration: brief},
		{mutation: mutant.NoSessionCheck, wantChecks: []string{"exclusion"}, faults: []string{history.ExpireSession}, duration: 3 * extended / 2, ttl: 6 * time.Second, longHoldOneIn: 2},
		{mutation: mutant.MissingWatch, wantChecks: []string{"liveness"}, faults: []string{"slow-client"}, duration: brief},
		{mutation: mutant.KeyTwice, wantChecks: []string{"exclusion", "liveness"}, faults: []string{"slow-client"}, duration: extended},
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
	o.Loops = []worker.Loop{{Kind: history.Mutex, Name: "hot"}, {Kind: history.Mutex, Name: "cool"}}
	return o
}
