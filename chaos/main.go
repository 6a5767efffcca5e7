//go:build linux

// Command chaos runs the chaos tests. It starts three etcd or ZooKeeper servers and several client processes,
// and injects faults into the servers, the clients and the network. It then checks the recorded history
// against the guarantees of the recipes. See docs/design/testing.md.
//
//	go run ./chaos -engine etcd -duration 10m -seed 1 -report chaos.html
//
// The first Ctrl-C stops the faults and checks the results so far. The second aborts the run.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/mutant"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// Internal subcommands, with which a run starts its child processes.
const (
	workerCommand  = "chaos-worker"
	memberCommand  = "chaos-member"
	consoleCommand = "chaos-console"
)

func main() {
	if runIfChild(os.Args[1:], os.Stdin, os.Stderr) {
		return
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	ctx, cancel := context.WithCancel(context.Background())
	stopFaults := make(chan struct{})
	go func() { // runs until the program exits
		<-signals
		close(stopFaults)
		<-signals
		cancel()
	}()
	os.Exit(runCommand(ctx, stopFaults, os.Args[1:], os.Stderr))
}

// runIfChild runs the internal subcommand in args, if there is one, and reports whether it did.
func runIfChild(args []string, stdin io.Reader, stderr io.Writer) bool {
	if len(args) != 2 {
		return false
	}
	var err error
	switch args[0] {
	case workerCommand:
		err = worker.Run(args[1], stdin, mutant.Open)
	case memberCommand:
		err = cluster.ServeEtcd(args[1])
	case consoleCommand:
		os.Exit(serveConsole(args[1]))
	default:
		return false
	}
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", args[0], err)
		os.Exit(1)
	}
	return true
}

// defaultOptions returns the options for a run whose child processes use this executable.
func defaultOptions(engine string) (Options, error) {
	program, err := os.Executable()
	if err != nil {
		return Options{}, err
	}
	o := Options{
		Engine: engine, TTL: 3 * time.Second, Workers: 4,
		Worker: []string{program, workerCommand}, Member: []string{program, memberCommand}, Console: program,
	}
	if engine == "zookeeper" {
		o.TTL = 4 * time.Second // holders can use only three quarters of it
	}
	return o, nil
}

// runCommand runs the program and returns its exit code. Closing stopFaults ends fault injection early.
func runCommand(ctx context.Context, stopFaults <-chan struct{}, args []string, stderr io.Writer) int {
	c, err := parseFlags(args, stderr)
	switch {
	case errors.Is(err, errUsagePrinted):
		return 2
	case err != nil:
		fmt.Fprintln(stderr, err)
		return 2
	}
	o := c.options
	var out *Outcome
	if c.recheckDir != "" {
		out, err = Recheck(c.recheckDir, stderr)
	} else {
		o.StopFaults = stopFaults
		fmt.Fprintf(stderr, "testing %s for %v with seed %d; files are in %s\n", o.Engine, o.Duration, o.Seed, o.Dir)
		out, err = Run(ctx, o)
	}
	if err != nil {
		fmt.Fprintf(stderr, "cannot complete the run: %v\n", err)
		return 2
	}
	printOutcome(stderr, out)
	if c.reportFile != "" {
		if err := writeReport(c.reportFile, out); err != nil {
			fmt.Fprintln(stderr, err)
			return 2
		}
	}
	if !out.Passed() {
		return 1
	}
	if c.removeDir {
		_ = os.RemoveAll(o.Dir) // best effort
	}
	return 0
}

// A commandLine holds the parsed flags.
type commandLine struct {
	options    Options
	reportFile string // "" for no report
	recheckDir string // a saved run to check instead of starting a new one
	removeDir  bool   // remove the run's directory if there are no violations
}

// errUsagePrinted means that the flag package has already reported the error.
var errUsagePrinted = errors.New("the usage was printed")

func parseFlags(args []string, stderr io.Writer) (c commandLine, err error) {
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.SetOutput(stderr)
	engine := flags.String("engine", "etcd", "`store` to test: etcd or zookeeper")
	duration := flags.Duration("duration", 2*time.Minute, "how long to inject faults")
	seed := flags.Uint64("seed", 0, "seed for the sequence of faults (default: random)")
	kinds := flags.String("faults", "", "comma-separated `list` of faults to inject (default: all): "+strings.Join(faultNames(), ","))
	workers := flags.Int("workers", 0, "number of client processes (default 4)")
	workloads := flags.String("loops", "", "comma-separated `list` of workloads to run (default: all): "+strings.Join(loopKinds(), ","))
	each := flags.Bool("each", false, "continue past -duration until every fault has been injected")
	dir := flags.String("dir", "", "`directory` for data, logs and the history (default: a temporary directory)")
	mutation := flags.String("mutant", "", "test a minimal driver with this deliberate `bug`: "+strings.Join(mutant.Names(), ","))
	flags.StringVar(&c.recheckDir, "check", "", "recheck the run saved in `directory` instead of starting a new run")
	flags.StringVar(&c.reportFile, "report", "", "write an HTML report to `file`")
	margin := flags.Duration("margin", defaultMargin, "extra time allowed for recovery after a fault; increase it on a busy machine")
	keep := flags.Bool("keep", false, "keep the temporary directory even if the run finds no violations")
	if flags.Parse(args) != nil {
		return c, errUsagePrinted
	}
	if flags.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q: chaos accepts only flags", flags.Arg(0))
	}
	if c.recheckDir != "" {
		return c, nil
	}
	o, err := defaultOptions(*engine)
	if err != nil {
		return c, err
	}
	o.Duration, o.Seed, o.Each, o.Log, o.Dir = *duration, *seed, *each, stderr, *dir
	if *workers < 0 {
		return c, fmt.Errorf("-workers must not be negative (got %d)", *workers)
	}
	o.Workers = cmp.Or(*workers, o.Workers)
	if o.Margin = *margin; o.Margin <= 0 {
		return c, fmt.Errorf("-margin must be positive (got %v)", o.Margin)
	}
	if *kinds != "" {
		o.Faults = strings.Split(*kinds, ",")
	}
	if *workloads != "" {
		if o.Loops, err = loopsOf(strings.Split(*workloads, ",")); err != nil {
			return c, err
		}
	}
	if *mutation != "" {
		i := slices.IndexFunc(mutationTests(), func(t mutationTest) bool { return t.mutation == *mutation })
		if i < 0 {
			return c, fmt.Errorf("unknown mutation %q: use one of %s", *mutation, strings.Join(mutant.Names(), ", "))
		}
		o = mutationTests()[i].options(o)
	}
	if o.Seed == 0 {
		o.Seed = randomSeed()
	}
	if c.removeDir = o.Dir == "" && !*keep; o.Dir == "" {
		o.Dir, err = os.MkdirTemp("", "chaos")
	}
	c.options = o
	return c, err
}

func randomSeed() uint64 { return rand.Uint64N(1e6) + 1 }

// parseSeed parses a seed, or returns a random one if text is empty.
func parseSeed(text string) (uint64, error) {
	if text == "" {
		return randomSeed(), nil
	}
	return strconv.ParseUint(text, 10, 64)
}

func printOutcome(w io.Writer, out *Outcome) {
	c := out.Result.Counts
	fmt.Fprintln(w, out.Service)
	fmt.Fprintf(w, "operations: %d, grants: %v, failures: %v\n", c.Operations, c.Grants, c.Failures)
	fmt.Fprintf(w, "lost holds: %d, broken by operators: %d, pending when killed: %d, unconfirmed releases: %d, queue items: %d\n",
		c.Lost, c.Broken, c.Killed, c.LateReleases, c.Items)
	fmt.Fprintf(w, "permitted overlaps while the previous holder was not running: %d, accesses rejected by fencing: %d\n", c.PermittedOverlaps, c.FenceRejections)
	for name, r := range out.Registers {
		fmt.Fprintf(w, "register %s: %d writes accepted, %d stale writes rejected, %d updates would have been lost without fencing\n", name, r.Writes, r.Late, r.Lost)
	}
	fmt.Fprintf(w, "stalls: %d, longest stall: %v, longest recovery: %v, operations checked for linearizability: %d\n", c.Stalls, c.MaxStall, c.MaxRecovery, c.ModelOps)
	if c.Resyncs > 0 {
		fmt.Fprintf(w, "server resynchronizations after data loss: %d\n", c.Resyncs)
	}
	total := 0
	for _, n := range c.Faults {
		total += n
	}
	fmt.Fprintf(w, "cases examined by each check: %v\n", c.Cases)
	if c.Unavailable > 0 {
		fmt.Fprintf(w, "calls that failed with \"backend unavailable\" while no fault was active: %d\n", c.Unavailable)
	}
	fmt.Fprintf(w, "injected faults: %d %v", total, c.Faults)
	if c.FailedFaults > 0 {
		fmt.Fprintf(w, ", failed and retried: %d", c.FailedFaults)
	}
	if len(out.Left) > 0 {
		fmt.Fprintf(w, ", not supported here: %v", out.Left)
	}
	fmt.Fprintln(w)
	for _, v := range out.Result.Violations[:min(len(out.Result.Violations), 20)] {
		fmt.Fprintf(w, "VIOLATION %s at %v: %s\n", v.Check, v.At, v.Text)
	}
	if n := len(out.Result.Violations); n > 0 {
		fmt.Fprintf(w, "violations with seed %d: %d\n", out.Options.Seed, n)
		if out.Inconclusive() {
			fmt.Fprintln(w, "the result is inconclusive: a server lost data, which may have caused these violations")
		}
		return
	}
	fmt.Fprintf(w, "no violations with seed %d\n", out.Options.Seed)
}
