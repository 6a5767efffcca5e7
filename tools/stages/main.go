// Stages runs make targets one after another, also after one has failed, and ends with a summary: the slowest tests, the
// tests that could not run, the faults that were not injected, the elapsed and CPU time of each target, and every failure.
//
// Run it in the tools directory:
//
//	go run ./stages TARGET...
//
// The targets defer the tests that call tier.RealTime, and a last stage runs them, one package at a time.
//
// The events of "go test -json" remain in bin/test. If a target runs stages itself, only the outer run has that last stage
// and prints a summary.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// eventsEnv is the environment variable for the path prefix of the files in which tests.sh saves its events.
const eventsEnv = "TEST_EVENTS"

func main() {
	if err := run("..", os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "stages:", err)
		os.Exit(1)
	}
}

// A stage is the result of one make target, or of the real-time tests.
type stage struct {
	target string
	took   time.Duration
	cpu    time.Duration // user and system time of make and the descendants that it waited for
	err    error
}

func run(root string, targets []string, out io.Writer) error {
	if len(targets) == 0 {
		return errors.New("usage: stages TARGET [TARGET ...]")
	}
	dir, err := filepath.Abs(filepath.Join(root, "bin", "test"))
	if err != nil {
		return err
	}
	nested := filepath.Dir(os.Getenv(eventsEnv)) == dir
	if !nested {
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
			return err
		}
	}
	var stages []stage
	var failed []string
	for _, target := range targets {
		s := runStage(root, dir, target, out)
		stages = append(stages, s)
		if s.err != nil {
			failed = append(failed, "make "+target)
		}
	}
	if !nested {
		if s, ran := runRealTime(root, dir, out); ran {
			stages = append(stages, s)
			if s.err != nil {
				failed = append(failed, "the real-time tests")
			}
		}
		files, err := eventFiles(dir, "")
		if err != nil {
			return err
		}
		results, err := readResults(files...)
		if err != nil {
			return err
		}
		printSummary(out, stages, results)
	}
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(failed, ", "))
	}
	return nil
}

func runStage(root, eventsDir, target string, out io.Writer) stage {
	fmt.Fprintf(out, "\n=== make %s\n", target)
	cmd := exec.Command("make", "--no-print-directory", "--keep-going", "--jobs=1", target)
	cmd.Dir, cmd.Stdout, cmd.Stderr = root, out, out
	cmd.Env = append(cmd.Environ(), eventsEnv+"="+filepath.Join(eventsDir, target), realTimeEnv+"=last")
	s := stage{target: target}
	s.err = s.run(cmd)
	return s
}

// run runs cmd, and adds its elapsed and CPU time to the stage.
func (s *stage) run(cmd *exec.Cmd) error {
	start := time.Now()
	err := cmd.Run()
	s.took += time.Since(start)
	if state := cmd.ProcessState; state != nil {
		s.cpu += state.UserTime() + state.SystemTime()
	}
	return err
}
