// Command versions runs each store's conformance suite on its oldest and newest server, and writes the results to the
// table in docs/reference/stores.md.
//
//	go -C tools run ./versions [-soak] [STORE or ROW]...
//
// It installs missing servers from conda-forge into the user's cache directory, which requires micromamba. It exits
// with status 1 unless every selected row passed.
//
// With -soak, it runs all tests of each driver and leaves the table unchanged. A server that cannot be installed is
// then skipped with a notice, unless the CI environment variable is set.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "versions:", err)
		os.Exit(1)
	}
}

func run() error {
	soak := flag.Bool("soak", false, "run all tests of each driver, and leave the table unchanged")
	flag.Parse()
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return runner{root: "..", cache: cache, rows: rows, soak: *soak, out: os.Stdout}.run(ctx, flag.Args())
}

// A runner tests the working tree of one repository.
type runner struct {
	root  string // the repository's root directory
	cache string // the user's cache directory
	rows  []row
	soak  bool
	out   io.Writer
}

// run tests the named rows and stores, one row at a time. It saves each result immediately, so that an interrupted run
// keeps the finished rows.
func (r runner) run(ctx context.Context, names []string) error {
	selected, err := selectRows(r.rows, names)
	if err != nil {
		return err
	}
	page := filepath.Join(r.root, tablePage)
	if _, err := readTable(page); err != nil {
		return err
	}
	var summary strings.Builder
	var failed []string
	for _, row := range selected {
		fmt.Fprintf(r.out, "\n=== %s\n", row.name)
		start := time.Now()
		res := r.test(ctx, row)
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted during %s", row.name)
		}
		line := fmt.Sprintf("%-17s %5.0fs  %s", row.name, time.Since(start).Seconds(), res)
		if res.err != nil {
			line += ": " + res.err.Error()
		}
		fmt.Fprintln(r.out, line)
		fmt.Fprintln(&summary, line)
		optional := r.soak && !res.ran && os.Getenv("CI") == ""
		if !res.ok() && !optional {
			failed = append(failed, row.name)
		}
		if !r.soak {
			if err := updateTable(page, r.rows, row, res); err != nil {
				return err
			}
		}
	}
	fmt.Fprintf(r.out, "\n=== summary\n%s", &summary)
	if len(failed) > 0 {
		return fmt.Errorf("these rows did not pass: %s", strings.Join(failed, " "))
	}
	return nil
}

// test installs one row's server and runs its tests.
func (r runner) test(ctx context.Context, row row) result {
	program, err := row.source.install(ctx, r)
	if err != nil {
		return result{err: err}
	}
	dir, err := os.MkdirTemp("", "versions")
	if err != nil {
		return result{ran: true, err: err}
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover temporary directory does not affect the result
	eventsFile, reportFile := filepath.Join(dir, "events"), filepath.Join(dir, "report")

	args := []string{"-count=1", "-timeout=30m", "-parallel=8"}
	if !r.soak {
		args = append(args, "-run=^("+strings.Join(row.store.suite, "|")+")$")
	}
	cmd := r.command(ctx, "./tools/tests.sh", append(args, row.store.pkg)...)
	// With CI, a missing program fails a test instead of skipping it.
	cmd.Env = append(os.Environ(), "CI=true", "SOAK=", "TEST_EVENTS=", "GOTESTSUM_JSONFILE="+eventsFile, "TEST_VERSION_REPORT="+reportFile)
	cmd.Env = append(cmd.Env, row.store.env...)
	if row.store.variable != "" {
		cmd.Env = append(cmd.Env, row.store.variable+"="+program) // also overrides the caller's value
	}
	exit := cmd.Run()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // a test binary that crashes leaves its servers running
	}
	events, eventsErr := os.ReadFile(eventsFile)
	report, _ := os.ReadFile(reportFile) // missing if no server started, which evaluate reports
	return evaluate(row, events, report, errors.Join(exit, eventsErr))
}

// command returns a command that runs in the repository's root. Canceling ctx interrupts it and its children, which
// include the test servers.
func (r runner) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.root, r.out, r.out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	return cmd
}
