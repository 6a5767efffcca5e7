//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/slowdisk"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
)

// A nemesis injects one or two faults at a time, and after each step waits until every workload makes progress again.
// The seed determines the faults and their targets, but not which member is the leader.
type nemesis struct {
	run         *run
	seed        uint64
	schedule    [][]fault // the remaining steps; the faults of a step are concurrent
	faults      []fault
	rand        *rand.Rand
	steps       int
	injected    map[string]uint64 // number of injections, by fault name
	unsupported []string          // faults that this machine or store does not support
}

// pairsInTen is the probability, in tenths, that a step has two faults.
const pairsInTen = 4

func newNemesis(r *run, seed uint64, only []string) *nemesis {
	n := &nemesis{run: r, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)), injected: map[string]uint64{}}
	for _, f := range r.options.allFaults() {
		if len(only) == 0 || slices.Contains(only, f.name) {
			n.faults = append(n.faults, f)
		}
	}
	if r.local == nil || r.local.Disk < 0 {
		n.markUnsupported("disk-full")
	}
	if r.options.Engine != cluster.Etcd {
		n.markUnsupported("compact")
	}
	if r.options.Engine == cluster.Redis || r.options.Engine == cluster.MariaDB {
		n.markUnsupported("rubbish")
	}
	if slowdisk.Available() != nil {
		n.markUnsupported(stuckDiskFault)
		n.markUnsupported(slowDiskFault)
	}
	if !wallclock.Supported() {
		n.markUnsupported("shift-clock")
	}
	return n
}

func faultNames(all []fault) []string {
	var names []string
	for _, f := range all {
		names = append(names, f.name)
	}
	return names
}

func (n *nemesis) markUnsupported(name string) {
	if slices.ContainsFunc(n.faults, func(f fault) bool { return f.name == name }) {
		n.unsupported = append(n.unsupported, name)
	}
}

// nextFaults returns the faults for the next step. It creates a new schedule when the current one is used up.
func (n *nemesis) nextFaults() []fault {
	if len(n.schedule) == 0 {
		n.schedule = n.newSchedule()
	}
	batch := n.schedule[0]
	n.schedule = n.schedule[1:]
	return batch
}

// newSchedule returns all faults in random order, some of them in pairs. It removes the unsupported faults last, so
// that a seed produces the same schedule on every machine.
func (n *nemesis) newSchedule() [][]fault {
	all := slices.Clone(n.faults)
	n.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	var schedule [][]fault
	for len(all) > 0 {
		size := 1
		if n.rand.IntN(10) < pairsInTen && !n.run.options.stock() {
			size = min(2, len(all))
		}
		batch := slices.DeleteFunc(slices.Clone(all[:size]), func(f fault) bool { return slices.Contains(n.unsupported, f.name) })
		if len(batch) > 0 {
			schedule = append(schedule, batch)
		}
		all = all[size:]
	}
	return schedule
}

// faultRand returns the random source for f's next injection, which is independent of the other faults.
func (n *nemesis) faultRand(f fault) *rand.Rand {
	n.injected[f.name]++
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(f.name)) // never fails
	return rand.New(rand.NewPCG(n.seed, hash.Sum64()+n.injected[f.name]))
}

// injectedAll reports whether every supported fault has been injected.
func (n *nemesis) injectedAll() bool { return n.steps > 0 && len(n.schedule) == 0 }

// step injects one or two faults, heals them, and waits for recovery.
func (n *nemesis) step(ctx context.Context) error {
	n.steps++
	r := n.run
	r.log.takeLongestGap()
	var injections []*injection
	var length time.Duration
	var err error
	for _, f := range n.nextFaults() {
		in := &injection{name: f.name, cluster: r.cluster, local: r.local, pool: r.pool, log: r.log, ttl: r.options.TTL, rand: n.faultRand(f)}
		in.active, in.cancel = context.WithCancel(ctx)
		injections = append(injections, in)
		length = max(length, f.minDuration(in.ttl))
		if !r.options.stock() {
			length = max(length, f.minDuration(in.ttl)+time.Duration(in.rand.Int64N(int64(f.minDuration(in.ttl))/2)))
		}
		delay := time.Duration(in.rand.Int64N(int64(500 * time.Millisecond)))
		err = errors.Join(err, n.inject(ctx, f, in))
		retry.Sleep(ctx, delay)
	}
	if err == nil && r.options.stock() {
		err = r.checkServiceDuring(ctx, injections[0], length)
	} else if err == nil {
		retry.Sleep(ctx, length)
	}
	if err = errors.Join(err, n.heal(injections)); err != nil {
		return err
	}
	return n.recover(ctx)
}

// inject starts a fault. If that fails because of a concurrent fault, it is retried in a later step.
func (n *nemesis) inject(ctx context.Context, f fault, in *injection) error {
	begin := history.Event{T: history.Now(), Type: history.FaultBegin, Name: f.name}
	if slices.Contains(clientFaults, f.name) {
		begin.Kind = history.ClientFault
	}
	var err error
	begin.ID, err = f.inject(ctx, in)
	if err != nil {
		begin.Err = err.Error()
		n.schedule = append(n.schedule, []fault{f})
	}
	begin.Proc = in.victim
	n.run.log.Add(begin)
	n.run.logf("step %d: %s: %s", n.steps, f.name, strings.TrimSpace(begin.ID+" "+begin.Err))
	return n.unlessConcurrent(err)
}

// unlessConcurrent returns err, unless the profile has concurrent faults, which can make each other fail.
func (n *nemesis) unlessConcurrent(err error) error {
	if n.run.options.stock() {
		return err
	}
	return nil
}

// heal undoes a step's faults.
func (n *nemesis) heal(injections []*injection) error {
	r := n.run
	for _, in := range injections {
		in.cancel()
	}
	if r.local != nil {
		r.local.Network.Heal() // first, because background work such as a rolling restart needs the network
	}
	var all error
	// Undoing a client fault may need the servers.
	slices.SortStableFunc(injections, func(a, b *injection) int { return cmp.Compare(healOrder(a), healOrder(b)) })
	for _, in := range injections {
		if err := in.heal(); err != nil {
			r.log.note("cannot undo fault %s: %v", in.name, err)
			all = errors.Join(all, err)
		}
	}
	for _, in := range injections {
		in.background.Wait()
		if in.err != nil {
			r.log.note("cannot complete fault %s: %v", in.name, in.err)
			all = errors.Join(all, in.err)
		}
		r.log.Add(history.Event{Type: history.FaultEnd, Name: in.name})
	}
	return n.unlessConcurrent(all)
}

func healOrder(in *injection) int {
	if in.name == failoverFault { // before another fault lets the standby catch up
		return -1
	}
	if slices.Contains(clientFaults, in.name) {
		return 1
	}
	return 0
}

// recover heals the network and restarts or resumes all processes. It then waits for a quorum, and for every loop to be
// granted something.
func (n *nemesis) recover(ctx context.Context) error {
	r := n.run
	if r.local != nil {
		r.local.Network.Heal()
	}
	var err error
	for i := range r.cluster.Size() {
		err = errors.Join(err, r.cluster.Server(i).Resume())
	}
	for i := range r.pool.workers {
		err = errors.Join(err, r.pool.resume(i), r.pool.start(i))
	}
	if err == nil {
		err = r.admin.AwaitQuorum(ctx)
	}
	if err == nil && r.options.stock() { // otherwise the next fault would be a second one
		err = r.admin.AwaitReplication(ctx)
	}
	if err != nil {
		return err
	}
	healed := history.Now()
	r.log.Add(history.Event{T: healed, Type: history.Healed})
	if err := r.awaitProgress(ctx, healed); err != nil {
		return err
	}
	if _, err = r.resyncDiverged(ctx); err != nil { // the next step needs a consistent cluster
		return err
	}
	r.checkStream(ctx, "after the fault")
	if r.local == nil {
		return ctx.Err()
	}
	return r.local.Purge(ctx)
}
