package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	noMutation    = -1 // the ID that runs the original code
	parallelTests = 8  // in each process
)

// A test is a test or subtest in a package, whose path is relative to the repository.
type test struct{ pkg, name string }

func (t test) String() string { return t.pkg + " " + t.name }

// A runner runs the instrumented test binaries. It is safe for concurrent use.
type runner struct {
	root     string
	dir      string            // temporary; close removes it
	binaries map[string]string // by package
}

// build compiles the tests of the packages with all mutations.
func build(ctx context.Context, root string, mutations []*mutation, packages []string) (_ *runner, err error) {
	dir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return nil, err
	}
	r := &runner{root, dir, map[string]string{}}
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	overlay, err := writeOverlay(root, dir, mutations)
	if err != nil {
		return nil, err
	}
	for i, pkg := range packages {
		r.binaries[pkg] = filepath.Join(dir, strconv.Itoa(i)+".test")
		cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", r.binaries[pkg], "./"+pkg)
		cmd.Dir, cmd.Env = root, append(cmd.Environ(), "GOTMPDIR="+dir) // an interrupted build leaves its files behind
		if output, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build the tests of %s: %w\n%s", pkg, err, output)
		}
	}
	return r, nil
}

func (r *runner) close() { _ = os.RemoveAll(r.dir) }

// An outcome is the result of one test process.
type outcome struct {
	failed  bool // includes a crash and a timeout
	output  string
	reached []int // the mutations that changed a value, or would have
	usage
}

// usage is the time that a process took.
type usage struct{ elapsed, cpu time.Duration }

// cost depends little on the load of the machine. Waiting is cheaper than computing, because tests run in parallel.
func (u usage) cost() time.Duration { return u.cpu + u.elapsed/parallelTests }

// timeout returns the time after which a mutation counts as caught because its tests hang.
func timeout(normal time.Duration) time.Duration { return 2*time.Second + 5*normal }

// runTests runs tests of one package with a mutation, and stops at the first failure.
func (r *runner) runTests(ctx context.Context, tests []test, mutation int, limit time.Duration) (outcome, error) {
	var patterns []string
	for _, t := range tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(t.name), "/", "$/^")+"$")
	}
	return r.run(ctx, tests[0].pkg, mutation, "-test.failfast", "-test.timeout="+limit.String(), "-test.run="+strings.Join(patterns, "|"))
}

func (r *runner) run(ctx context.Context, pkg string, mutation int, flags ...string) (outcome, error) {
	// A test that crashes leaves its files behind.
	temp, err := os.MkdirTemp(r.dir, "")
	if err != nil {
		return outcome{}, err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	if err := errors.Join(os.Chmod(r.dir, 0o711), os.Chmod(temp, 0o711)); err != nil { // root runs PostgreSQL as another user
		return outcome{}, err
	}
	log := filepath.Join(temp, "reached")
	if err := os.WriteFile(log, nil, 0o600); err != nil {
		return outcome{}, err
	}
	cmd := exec.CommandContext(ctx, r.binaries[pkg], append(flags, "-test.v", "-test.parallel="+strconv.Itoa(parallelTests))...)
	cmd.Dir = filepath.Join(r.root, pkg)
	cmd.Env = append(cmd.Environ(), "TMPDIR="+temp, logVariable+"="+log, activeVariable+"="+strconv.Itoa(mutation))
	cmd.WaitDelay = time.Second
	start := time.Now()
	output, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		return outcome{}, ctx.Err()
	}
	if cmd.ProcessState == nil {
		return outcome{}, err
	}
	o := outcome{failed: !cmd.ProcessState.Success(), output: string(output)}
	o.usage = usage{time.Since(start), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	ids, err := os.ReadFile(log)
	for field := range strings.FieldsSeq(string(ids)) {
		id, parseErr := strconv.Atoi(field)
		o.reached, err = append(o.reached, id), errors.Join(err, parseErr)
	}
	return o, err
}

var resultLine = regexp.MustCompile(`(?m)^ *--- (PASS|FAIL|SKIP): (\S+)`)

// tests returns the tests with the given result, such as "PASS", except those that have such a subtest.
func (o outcome) tests(result string) []string {
	var names []string
	for _, match := range resultLine.FindAllStringSubmatch(o.output, -1) {
		if match[1] == result {
			// A parent is printed before its subtests.
			names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(match[2], name+"/") })
			names = append(names, match[2])
		}
	}
	return names
}

// forEach calls f for 0 to n-1 in the given number of goroutines, and stops at the first error.
func forEach(ctx context.Context, jobs, n int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	slots := make(chan struct{}, jobs)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := f(ctx, i); err != nil {
				cancel(err)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
