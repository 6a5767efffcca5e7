//go:build linux

// Command chaos runs the chaos tests. It starts three etcd or ZooKeeper servers, or PostgreSQL, MariaDB or Redis, and
// several clients. It injects faults into the servers, the clients and the network, and then checks the recorded history
// against the guarantees of the recipes. See docs/design/testing.md.
//
//	go run ./chaos -engine etcd -duration 10m -seed 1 -report chaos.html
//
// The first Ctrl-C stops the faults and checks the results so far. The second aborts the run. The exit code is 0 for a
// pass, 1 for violations, and 2 if the run could not be completed.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/redis/go-redis/v9/logging"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/process"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/cmd/embedded"
)

// workerCommand is the internal subcommand that runs a worker.
const workerCommand = "chaos-worker"

const (
	exitViolations = 1
	exitIncomplete = 2
)

var errInterrupted = errors.New("interrupted")

func main() {
	if runIfChild(os.Args[1:], os.Stdin, os.Stderr) {
		return
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // clean up even if Ctrl-C has ended the reader of the output
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	ctx, cancel := context.WithCancel(context.Background())
	stopFaults := make(chan struct{})
	go func() { // runs until the program exits
		<-signals
		fmt.Fprintln(os.Stderr, "finishing the run; press Ctrl-C again to skip to the cleanup")
		close(stopFaults)
		<-signals
		cancel()
	}()
	os.Exit(runCommand(ctx, stopFaults, os.Args[1:], os.Stderr))
}

// runIfChild runs the internal subcommand in args, if there is one, and reports whether it did.
func runIfChild(args []string, stdin io.Reader, stderr io.Writer) bool {
	process.UseNameServer()
	logging.Disable() // go-redis would log every connection that a fault prevents
	var err error
	switch {
	case len(args) == 2 && args[0] == workerCommand:
		err = worker.Run(args[1], stdin, newRealDialer)
	case len(args) == 2 && args[0] == process.EtcdCommand:
		err = process.ServeEtcd(args[1])
	case len(args) > 1 && args[0] == cluster.CLICommand:
		os.Exit(embedded.Main(context.Background(), args[1:]))
	case len(args) == 1 && args[0] == cluster.IdleCommand:
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		<-ctx.Done()
		stop()
	default:
		return false
	}
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\n", args[0], err)
		os.Exit(1)
	}
	return true
}

// runCommand runs the program and returns its exit code. Closing stopFaults ends fault injection early.
func runCommand(ctx context.Context, stopFaults <-chan struct{}, args []string, stderr io.Writer) int {
	c, err := parseFlags(args, stderr)
	code := exitIncomplete
	switch {
	case errors.Is(err, errUsagePrinted):
		return code
	case err != nil:
	case c.recheckDir != "":
		out, err := Recheck(c.recheckDir, stderr)
		return conclude(stderr, out, err, c.reportFile)
	case c.runs[0].Cluster == composeCluster && usesCgo():
		err = errors.New("the compose cluster needs a statically linked program: use make cluster-test, or build with CGO_ENABLED=0")
	default:
		code, err = c.run(ctx, stopFaults, &syncWriter{w: stderr})
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return exitIncomplete
	}
	return code
}

// run prepares the directories and containers, tests each store, and cleans up.
func (c commandLine) run(ctx context.Context, stopFaults <-chan struct{}, log io.Writer) (code int, err error) {
	sockets, err := os.MkdirTemp("", "chaos") // the path of a Unix socket must be short
	if err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(sockets) }() // best effort
	project, err := newProject(c.runs[0], sockets, log)
	if err != nil {
		return 0, err
	}
	if c.dir == "" {
		c.dir, err = os.MkdirTemp("", "chaos")
		if err != nil {
			return 0, err
		}
		defer func() {
			if code == 0 && err == nil && !c.keepDir {
				_ = os.RemoveAll(c.dir) // best effort
			}
		}()
	}
	if project != nil {
		defer func() { err = errors.Join(err, removeProject(project, c.dir, log)) }()
		if err := startProject(ctx, stopFaults, project, log); err != nil {
			return 0, err
		}
	}
	for i := range c.runs {
		o := &c.runs[i]
		o.Project, o.StopFaults, o.SocketDir, o.Dir, o.Log = project, stopFaults, filepath.Join(sockets, o.Engine), c.dir, log
		if len(c.runs) > 1 {
			o.Dir, o.Log = filepath.Join(c.dir, o.Engine), prefixWriter{log, o.Engine + ": "}
		}
	}
	return c.runConcurrently(ctx, log), nil
}

// runConcurrently performs all runs, and returns the highest exit code.
func (c commandLine) runConcurrently(ctx context.Context, log io.Writer) int {
	outcomes, errs, codes := make([]*Outcome, len(c.runs)), make([]error, len(c.runs)), make([]int, len(c.runs))
	var running sync.WaitGroup
	for i, o := range c.runs {
		fmt.Fprintf(log, "testing %s with seed %d; files are in %s\n", o.Engine, o.Seed, o.Dir)
		running.Go(func() { outcomes[i], errs[i] = Run(ctx, o) })
	}
	running.Wait()
	for i, o := range c.runs {
		report := c.reportFile
		if ext := filepath.Ext(report); report != "" && len(c.runs) > 1 {
			report = strings.TrimSuffix(report, ext) + "-" + o.Engine + ext
		}
		codes[i] = conclude(o.Log, outcomes[i], errs[i], report)
	}
	return slices.Max(codes)
}

// conclude prints the result of a run, writes its report unless reportFile is empty, and returns its exit code.
func conclude(log io.Writer, out *Outcome, err error, reportFile string) int {
	if err == nil {
		printOutcome(log, out)
	}
	if out != nil && reportFile != "" {
		err = errors.Join(err, writeReport(reportFile, out))
	}
	switch {
	case err != nil:
		fmt.Fprintf(log, "cannot complete the run: %v\n", err)
		return exitIncomplete
	case !out.Passed():
		return exitViolations
	}
	return 0
}

// A syncWriter serializes writes.
type syncWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *syncWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, _ = s.w.Write(p) // a child process must not fail because nobody reads its output
	return len(p), nil
}

// A prefixWriter adds a prefix to each write, which is normally one line.
type prefixWriter struct {
	w      io.Writer
	prefix string
}

func (w prefixWriter) Write(p []byte) (int, error) {
	_, err := w.w.Write(append([]byte(w.prefix), p...))
	return len(p), err
}
