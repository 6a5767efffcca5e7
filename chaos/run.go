//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/process"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/recipes"
)

// An Outcome is the result of a run.
type Outcome struct {
	Options   Options
	Service   string          // the store's name and version
	History   []history.Event `json:"-"` // sorted by time, and saved in a separate file
	Registers map[string]vault.Register
	Result    check.Result `json:"-"`
	Left      []string     // faults that the machine or store does not support
	Omitted   []string     // the ensembles' faults that do not apply to the store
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
	cluster cluster.Cluster
	local   *process.Cluster // the same cluster, or nil if it runs in containers
	admin   *cluster.Admin
	pool    *workerPool
	console *consoleWatcher
	cli     *cliHolder // only in the stock profile
	log     *recorder
	vault   *vault.Server
}

// Run starts the cluster and the workers, injects faults and checks the history. It returns an error only if
// it cannot complete the run. Violations are reported in the [Outcome], which is nil if nothing was recorded.
func Run(ctx context.Context, o Options) (_ *Outcome, err error) {
	o.applyDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	r := &run{options: o}
	if err := errors.Join(os.MkdirAll(o.Dir, 0o700), os.MkdirAll(o.SocketDir, 0o700)); err != nil {
		return nil, err
	}
	r.log, err = newRecorder(o.eventsSocket(), filepath.Join(o.Dir, historyFile), o.TTL/stallDivisor)
	if err != nil {
		return nil, err
	}
	out := &Outcome{Options: o}
	if err = r.execute(ctx, out); err != nil {
		r.log.violation("incomplete", "cannot complete the run: %v", err) // so that the report cannot show a pass
	}
	if saveErr := errors.Join(r.tearDown(out), out.save(), out.readHistory()); saveErr != nil {
		return nil, errors.Join(err, saveErr)
	}
	out.check()
	return out, err
}

func (o *Options) eventsSocket() string { return filepath.Join(o.SocketDir, "events.sock") }
func (o *Options) vaultSocket() string  { return filepath.Join(o.SocketDir, "vault.sock") }

// check runs all checks on the history and sets o.Result.
func (o *Outcome) check() {
	fmt.Fprintf(o.Options.Log, "checking %d events\n", len(o.History))
	opts := worker.CheckOptions()
	opts.TTL, opts.MinGrants, opts.Survival = o.Options.TTL, minKindGrants, o.Options.stock()
	opts.StaleReads, opts.JointTokens = o.Options.Engine == cluster.ZooKeeper, o.Options.database()
	o.Result = check.Run(o.History, opts)
}

// execute starts all processes, injects the faults, and stops the workers. The caller must call tearDown.
func (r *run) execute(ctx context.Context, out *Outcome) error {
	listener, err := net.Listen("unix", r.options.vaultSocket())
	if err != nil {
		return err
	}
	r.vault = vault.Serve(listener)
	if err := r.startCluster(ctx); err != nil {
		return err
	}
	out.Service, err = r.admin.Version(ctx)
	if err != nil {
		return err
	}
	if err := out.save(); err != nil {
		return err
	}
	if err := r.prepareDatabase(ctx); err != nil {
		return err
	}
	if err := r.startClients(ctx); err != nil {
		return err
	}
	if err := r.warmUp(ctx); err != nil {
		return err
	}
	r.checkStream(ctx, "before the first fault")
	checkMemory := r.watchMemory()
	if err := r.injectFaults(ctx, out); err != nil {
		return err
	}
	checkMemory()
	interrupted := r.options.Each && isClosed(r.options.StopFaults)
	if err := r.finish(ctx); err != nil || !interrupted {
		return err
	}
	return fmt.Errorf("%w before every fault was tested", errInterrupted)
}

func (r *run) startCluster(ctx context.Context) error {
	o := r.options
	if o.Cluster == composeCluster {
		c, err := o.Project.Cluster(o.Engine)
		if err != nil {
			return err
		}
		r.cluster, r.admin = c, c.Admin()
		return r.admin.AwaitHealth(ctx)
	}
	c, err := process.Start(ctx, process.Options{
		Engine: o.Engine, Dir: o.Dir, Clients: o.cliClient() + 1, StockTimings: o.stock(), Program: o.Program, Output: o.Log,
		Volatile: o.Mutant == volatileServer,
	})
	if err == nil {
		r.cluster, r.local, r.admin = c, c, c.Admin()
	}
	return err
}

// The indexes of the clients that follow the workers.
func (o *Options) drainClient() int { return o.Workers }
func (o *Options) cliClient() int   { return o.Workers + 1 }

func (r *run) startClients(ctx context.Context) error {
	r.pool = newWorkerPool(r.cluster, r.log)
	for i := range r.options.Workers {
		if err := r.pool.start(r.pool.add(i, r.workerConfig(r.options.Loops))); err != nil {
			return err
		}
	}
	if r.options.stock() {
		if err := r.startCLIHolder(ctx); err != nil {
			return err
		}
	}
	url, err := r.cluster.StartConsole()
	if err == nil {
		r.console = watchConsole(ctx, url, r.options.TTL+r.options.Margin, r.log)
	}
	return err
}

func (r *run) workerConfig(loops []worker.Loop) worker.Config {
	o := r.options
	config := worker.Config{
		Seed: o.Seed, Loops: loops, Mutant: o.Mutant, Long: o.Long, LongFor: o.LongFor, Events: o.eventsSocket(), Vault: o.vaultSocket(),
	}
	if !o.stock() || o.TTL != stockTTL(o.Engine) {
		config.TTL, config.CloseTimeout = o.TTL, 10*time.Second
	}
	return config
}

// dial opens a client within the harness. Network faults do not affect it.
func (r *run) dial(ctx context.Context) (*recipes.Client, error) {
	return realDialer{URL: r.admin.URL()}.Dial(ctx)
}

// injectFaults runs the nemesis for the duration of the run.
func (r *run) injectFaults(ctx context.Context, out *Outcome) error {
	n := newNemesis(r, r.options.Seed, r.options.Faults)
	if len(n.unsupported) == len(n.faults) {
		return fmt.Errorf("this machine or store supports none of the selected faults: %s", strings.Join(n.unsupported, ", "))
	}
	out.Left = n.unsupported
	if r.options.database() && r.local.Standby == nil {
		out.Omitted = ensembleOnlyFaults
	}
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

// finish stops the workers, drains the work queues, and checks that no data is left behind.
func (r *run) finish(ctx context.Context) error {
	r.logf("stopping workers")
	if err := r.stopCLIHolder(ctx); err != nil {
		return err
	}
	if err := r.pool.stop(ctx); err != nil {
		r.log.violation("close", "%v", err)
	}
	if err := r.drain(ctx); err != nil {
		return err
	}
	begin := history.Now()
	for {
		left, err := r.leftovers(ctx)
		timedOut := history.Now()-begin > r.options.TTL+r.options.Margin
		switch {
		case err == nil && len(left) == 0:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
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
	if err := r.reapSessions(ctx); err != nil {
		return nil, err
	}
	if err := r.admin.ExpireNotices(ctx); err != nil {
		return nil, err
	}
	return r.admin.Leftovers(ctx, dataRoot)
}

// drainTimeout is enough time to process the items that an hour-long run leaves in a queue. The worker exits sooner if
// it stops receiving items.
const drainTimeout = 15 * time.Minute

// drain starts an extra worker for each work queue, to process the remaining items.
func (r *run) drain(ctx context.Context) error {
	for _, l := range r.options.Loops {
		if l.Kind != history.Queue || ctx.Err() != nil {
			continue
		}
		drainer := newWorkerPool(r.cluster, r.log)
		drainer.add(r.options.drainClient(), r.workerConfig([]worker.Loop{{Kind: worker.Drain, Name: l.Name}}))
		if err := drainer.start(0); err != nil {
			return err
		}
		if err := drainer.awaitExit(ctx, drainTimeout); err != nil {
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
	if r.cli != nil {
		_ = r.cli.stop(syscall.SIGKILL) // it has exited either way
	}
	if r.local != nil && r.log.hasFailed() {
		err = os.WriteFile(filepath.Join(r.options.Dir, "members.log"), []byte(r.local.Logs(40)), 0o600)
	}
	if r.cluster != nil {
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
