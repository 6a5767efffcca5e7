//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// Options configure a run.
type Options struct {
	Engine     string        // "etcd" or "zookeeper"
	Duration   time.Duration // how long to inject faults
	Seed       uint64
	Faults     []string // the faults to inject; the default is all
	Each       bool     // continue past Duration until every fault has been injected
	Dir        string   // the directory for data, logs and the history
	TTL        time.Duration
	Workers    int
	Mutant     string        // the mutation to test; see package mutant
	Long       int           // one in every Long holds is a long hold; the default is 20
	LongFor    time.Duration // the maximum duration of a long hold; the default is 1.2 s
	Margin     time.Duration // extra time allowed for recovery after a fault; the default is 10 s
	Loops      []worker.Loop
	Log        io.Writer       `json:"-"`
	StopFaults <-chan struct{} `json:"-"` // close it to stop injecting faults early
	// Worker and Member are the commands that run a worker and an etcd server. Console is the program that
	// runs the console.
	Worker, Member []string `json:"-"`
	Console        string   `json:"-"`
}

// Timing parameters of a run.
const (
	minWarmUp       = 5 * time.Second
	warmUpTimeout   = 30 * time.Second
	minLoopGrants   = 3                       // grants that each loop needs during the warm-up
	defaultMargin   = 10 * time.Second        // the default for Options.Margin
	defaultLongHold = 1200 * time.Millisecond // the default for Options.LongFor
	handoffTime     = 100 * time.Millisecond  // one typical hold and its handoff
	jobClockCheck   = 10 * time.Second        // how often package job rechecks the wall clock
	stallDivisor    = 8                       // a stall of TTL/stallDivisor restarts timeouts
	busyTimeout     = 10 * time.Minute        // abort if stalls prolong a wait this much
)

// minKindGrants is the number of grants that each kind needs before the first fault.
const minKindGrants = 10

// crowdedContenders is enough contenders to keep a queue at the 8 entries from which the etcd driver treats it as
// crowded.
const crowdedContenders = 12

// An Outcome is the result of a run.
type Outcome struct {
	Options   Options
	Service   string          // the store's name and version
	History   []history.Event `json:"-"` // sorted by time, and saved in a separate file
	Registers map[string]vault.Register
	Result    check.Result `json:"-"`
	Left      []string     // faults that the machine or store does not support
	Steps     int
}

// Passed reports whether the checks found no violations.
func (o *Outcome) Passed() bool { return len(o.Result.Violations) == 0 }

// Inconclusive reports whether the checks found violations in a run in which a server lost data. The data
// loss may have caused those violations.
func (o *Outcome) Inconclusive() bool { return !o.Passed() && o.Result.Counts.Resyncs > 0 }

// A run holds the components of a running chaos test.
type run struct {
	options Options
	cluster *cluster.Cluster
	pool    *workerPool
	console *consoleProcess
	log     *recorder
	vault   *vault.Server
}

func (o *Options) validate() error {
	if o.Engine != "etcd" && o.Engine != "zookeeper" {
		return fmt.Errorf("unknown store %q: use etcd or zookeeper", o.Engine)
	}
	for _, name := range o.Faults {
		if !slices.Contains(faultNames(), name) {
			return fmt.Errorf("unknown fault %q: use one of %s", name, strings.Join(faultNames(), ", "))
		}
	}
	return nil
}

// defaultLoops returns each worker's default workloads. Two goroutines share the "hot" mutex, to exercise handoffs
// within a process. The "kept" mutex is retained until another process wants it. The "crowded" mutex has enough waiters
// for holders on etcd to notify their successors.
func defaultLoops() []worker.Loop {
	return []worker.Loop{
		{Kind: history.Mutex, Name: "hot", Times: 2},
		{Kind: history.Mutex, Name: "cool"},
		{Kind: history.Mutex, Name: "kept", Retain: 200 * time.Millisecond},
		{Kind: history.Mutex, Name: "crowded", Times: 3, Apart: true},
		{Kind: history.Writer, Name: "rw", Times: 2},
		{Kind: history.Semaphore, Name: "sem"},
		{Kind: history.Election, Name: "lead"},
		{Kind: history.Queue, Name: "work"},
		{Kind: history.Limiter, Name: "leased"},
		{Kind: history.Limiter, Name: worker.ExactLimiter},
		{Kind: history.Counter, Name: "visits"},
		{Kind: history.Once, Name: "pay"},
		{Kind: history.Shard, Name: "shards"},
		{Kind: history.Group, Name: "team"},
		{Kind: history.Round, Name: "rounds"},
		{Kind: history.Seized, Name: "seized"},
		{Kind: history.Operator, Name: "seized"},
		{Kind: history.Barrier, Name: "gate"},
		{Kind: history.BarrierWait, Name: "gate"},
		{Kind: history.Latch, Name: "ready"},
		{Kind: history.LatchWait, Name: "ready"},
		{Kind: history.Job, Name: "nightly"},
	}
}

// loopsOf returns the default loops of the given kinds.
func loopsOf(kinds []string) ([]worker.Loop, error) {
	var selected []worker.Loop
	for _, kind := range kinds {
		before := len(selected)
		for _, l := range defaultLoops() {
			if l.Kind == kind {
				selected = append(selected, l)
			}
		}
		if len(selected) == before {
			return nil, fmt.Errorf("unknown workload %q: use one of %s", kind, strings.Join(loopKinds(), ", "))
		}
	}
	return selected, nil
}

func loopKinds() []string {
	var kinds []string
	for _, l := range defaultLoops() {
		if !slices.Contains(kinds, l.Kind) {
			kinds = append(kinds, l.Kind)
		}
	}
	return kinds
}

// Run starts the cluster and the workers, injects faults and checks the history. It returns an error only if
// it cannot complete the run. Violations are reported in the [Outcome].
func Run(ctx context.Context, o Options) (_ *Outcome, err error) {
	if o.Loops == nil {
		o.Loops = defaultLoops()
	}
	if o.Margin == 0 {
		o.Margin = defaultMargin
	}
	if o.Long == 0 {
		o.Long = 20
	}
	if o.LongFor == 0 {
		o.LongFor = defaultLongHold
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	r := &run{options: o}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	if r.log, err = newRecorder(filepath.Join(o.Dir, "events.sock"), filepath.Join(o.Dir, historyFile), o.TTL/stallDivisor); err != nil {
		return nil, err
	}
	out := &Outcome{Options: o}
	err = errors.Join(r.execute(ctx, out), r.tearDown(out), out.save())
	if err == nil {
		err = out.readHistory()
	}
	if err != nil {
		return out, err
	}
	out.check()
	return out, nil
}

// check runs all checks on the history and sets o.Result.
func (o *Outcome) check() {
	fmt.Fprintf(o.Options.Log, "checking %d events\n", len(o.History))
	limit := worker.LimiterConfig("") // all limiters have the same rate and burst
	o.Result = check.Run(o.History, check.Options{
		Limit: worker.SemaphoreLimit, RoundSize: worker.RoundSize, TTL: o.Options.TTL, MinGrants: minKindGrants,
		StaleReads: o.Options.Engine == "zookeeper",
		Rate:       float64(limit.Rate.Tokens) / limit.Rate.Per.Seconds(), Burst: float64(limit.Burst + limit.Slack),
	})
}

// execute starts all processes, injects the faults, and stops the workers. The caller must call tearDown.
func (r *run) execute(ctx context.Context, out *Outcome) error {
	listener, err := net.Listen("unix", filepath.Join(r.options.Dir, "vault.sock"))
	if err != nil {
		return err
	}
	r.vault = vault.Serve(listener)
	if r.cluster, err = cluster.Start(ctx, cluster.Options{
		Engine: r.options.Engine, Dir: r.options.Dir, Clients: r.options.Workers + 2, Serve: r.options.Member,
	}); err != nil {
		return err
	}
	if out.Service, err = r.cluster.Version(ctx); err != nil {
		return err
	}
	if err := out.save(); err != nil {
		return err
	}
	var configs []worker.Config
	for i := range r.options.Workers {
		configs = append(configs, r.workerConfig(i, r.options.Loops))
	}
	r.pool = newWorkerPool(r.options.Worker, configs, r.log, r.options.Log)
	for i := range configs {
		if err := r.pool.start(i); err != nil {
			return err
		}
	}
	timeout := r.options.TTL + r.options.Margin
	if r.console, err = startConsole(ctx, r.options.Console, r.cluster.URL(r.options.Workers+1)+worker.Root, timeout, r.log, r.options.Log); err != nil {
		return err
	}
	if err := r.warmUp(ctx); err != nil {
		return err
	}
	before := r.peakMemory()
	if err := r.injectFaults(ctx, out); err != nil {
		return err
	}
	r.checkMemoryGrowth(before)
	return r.finish(ctx)
}

func (r *run) workerConfig(i int, loops []worker.Loop) worker.Config {
	return worker.Config{
		URL: r.cluster.URL(i), TTL: r.options.TTL, Seed: r.options.Seed, Loops: loops, Mutant: r.options.Mutant,
		Long: r.options.Long, LongFor: r.options.LongFor,
		Events: filepath.Join(r.options.Dir, "events.sock"), Vault: filepath.Join(r.options.Dir, "vault.sock"),
	}
}

var errBusy = errors.New("the machine is too busy for a meaningful result: workers stall too often and for too long")

// warmUp waits until minWarmUp has passed and every loop has had enough grants.
func (r *run) warmUp(ctx context.Context) error {
	begin := history.Now()
	for {
		idle := r.log.belowMinGrants(r.pool.loops(), minLoopGrants, minKindGrants)
		noFastHandoff := r.crowded() && !r.cluster.NotifiesSuccessors(ctx, worker.Root)
		now := history.Now()
		switch {
		case len(idle) == 0 && !noFastHandoff && now-begin > minWarmUp:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case now-begin > busyTimeout:
			return errBusy
		case now-r.log.stallFreeSince(begin) > warmUpTimeout+r.options.Margin:
			if len(idle) == 0 {
				r.log.violation("activity", "the crowded lock never used fast handoffs: no holder notified its successor")
				return nil
			}
			// Broken locks are a violation, not a failure of the harness.
			r.log.violation("liveness", "these workloads made too little progress before the first fault: %v", idle)
			return nil
		}
		r.awaitEvent(ctx, time.Second)
	}
}

// crowded reports whether a lock has so many contenders that etcd's holders must notify their successors.
func (r *run) crowded() bool {
	return r.options.Engine == "etcd" && r.options.Mutant == "" && slices.ContainsFunc(r.options.Loops, func(l worker.Loop) bool {
		return l.Apart && l.Times*r.options.Workers >= crowdedContenders
	})
}

// injectFaults runs the nemesis for the duration of the run.
func (r *run) injectFaults(ctx context.Context, out *Outcome) error {
	n := newNemesis(r, r.options.Seed, r.options.Faults)
	if len(n.unsupported) == len(n.faults) {
		return fmt.Errorf("this machine or store supports none of the selected faults: %s", strings.Join(n.unsupported, ", "))
	}
	out.Left = n.unsupported
	for begin := time.Now(); time.Since(begin) < r.options.Duration || r.options.Each && !n.injectedAll(); {
		if r.log.hasFailed() {
			r.logf("stopping the faults early because of a violation")
			break
		}
		if isClosed(r.options.StopFaults) {
			r.logf("stopping the faults early on request")
			break
		}
		if err := n.step(ctx); err != nil {
			return fmt.Errorf("step %d: %w", n.steps, err)
		}
	}
	out.Steps = n.steps
	return nil
}

// recoveryTimeout returns how soon a loop must be granted something after the faults end. A dead process's holds last
// for at most one fresh TTL, and then the queue advances. A job's queue advances once per tick, and only after its
// process has noticed that a shifted clock was restored.
func (r *run) recoveryTimeout(loop string) time.Duration {
	queue := 0
	for _, l := range r.options.Loops {
		queue = max(queue, r.options.Workers*max(1, l.Times))
	}
	d := r.options.TTL + time.Duration(queue)*handoffTime + 2*r.options.LongFor + r.options.Margin
	if strings.HasPrefix(loop, history.Job+"/") {
		d += time.Duration(r.options.Workers)*worker.TickEvery + jobClockCheck
	}
	return d
}

// awaitProgress waits until every loop has had a grant after since. It records a violation if that takes too long.
func (r *run) awaitProgress(ctx context.Context, since time.Duration) error {
	for begin := since; ; {
		waiting := r.log.idleSince(r.pool.loops(), since)
		now := history.Now()
		switch {
		case len(waiting) == 0:
			r.log.Add(history.Event{T: now, Type: history.Recovered, Since: since})
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case now-since > busyTimeout:
			return errBusy
		case slices.ContainsFunc(waiting, func(l loopKey) bool { return now-r.log.stallFreeSince(begin) > r.recoveryTimeout(l.loop) }):
			if resynced, err := r.resyncDiverged(ctx); err != nil {
				return err
			} else if resynced {
				begin = history.Now()
				continue
			}
			r.log.violation("liveness", "these workloads made no progress within %v after the faults ended: %v", now-begin, waiting)
			return nil
		}
		r.awaitEvent(ctx, 100*time.Millisecond)
	}
}

// resyncDiverged resynchronizes a member that has lost data, as an operator would, and reports whether there was one.
// The clients are not to blame for an inconsistent cluster.
func (r *run) resyncDiverged(ctx context.Context) (bool, error) {
	if err := r.cluster.AwaitHealth(ctx); err != nil {
		return false, err
	}
	member, diff, err := r.cluster.Diverged(ctx, worker.Root)
	if err != nil {
		r.log.note("cannot compare the servers' data: %v", err)
	}
	if err != nil || member == cluster.NoMember {
		return false, ctx.Err()
	}
	r.logf("resynchronizing server %d, which has lost data: %s", member+1, diff)
	r.log.Add(history.Event{Type: history.Resynced, Name: memberName(member), Err: diff})
	return true, r.cluster.Resync(ctx, member)
}

// awaitEvent waits until an event is recorded or the timeout passes.
func (r *run) awaitEvent(ctx context.Context, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-r.log.changed:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// finish stops the workers, drains the work queues, and checks that no data is left behind.
func (r *run) finish(ctx context.Context) error {
	r.logf("stopping workers")
	if err := r.pool.stop(); err != nil {
		r.log.violation("close", "%v", err)
	}
	if err := r.drain(); err != nil {
		return err
	}
	begin := history.Now()
	for {
		left, err := r.leftovers(ctx)
		timedOut := history.Now()-begin > r.options.TTL+r.options.Margin
		switch {
		case err == nil && len(left) == 0:
			return nil
		case timedOut && err != nil:
			return err
		case timedOut:
			r.log.violation("left", "data remains after all clients were closed or expired: %s", strings.Join(left[:min(len(left), 20)], ", "))
			return nil
		}
		r.awaitEvent(ctx, 200*time.Millisecond)
	}
}

func (r *run) leftovers(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return r.cluster.Leftovers(ctx, worker.Root)
}

// drainTimeout is enough time to process the items that an hour-long run leaves in a queue. The worker exits sooner if
// it stops receiving items.
const drainTimeout = 15 * time.Minute

// drain starts an extra worker for each work queue, to process the remaining items.
func (r *run) drain() error {
	for _, l := range r.options.Loops {
		if l.Kind != history.Queue {
			continue
		}
		config := r.workerConfig(r.options.Workers, []worker.Loop{{Kind: worker.Drain, Name: l.Name}})
		drainer := newWorkerPool(r.options.Worker, []worker.Config{config}, r.log, r.options.Log)
		drainer.workers[0].generation = 1000 // gives the process a unique name
		if err := drainer.start(0); err != nil {
			return err
		}
		if err := drainer.awaitExit(drainTimeout); err != nil {
			r.log.violation("close", "%v", err)
		}
	}
	return nil
}

// tearDown stops all processes, collects the registers and closes the history.
func (r *run) tearDown(out *Outcome) error {
	var err error
	if r.console != nil {
		r.console.close()
	}
	if r.pool != nil {
		r.pool.killAll()
	}
	if r.cluster != nil {
		if logs := r.cluster.Logs(40); r.log.hasFailed() {
			err = os.WriteFile(filepath.Join(r.options.Dir, "members.log"), []byte(logs), 0o600)
		}
		err = errors.Join(err, r.cluster.Close())
	}
	if r.vault != nil {
		out.Registers = r.vault.Registers()
		r.vault.Close()
	}
	return errors.Join(err, r.log.close())
}

// isClosed reports whether c, which may be nil, is closed. Nothing may be sent on c.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (r *run) logf(format string, args ...any) {
	fmt.Fprintf(r.options.Log, format+"\n", args...)
}
