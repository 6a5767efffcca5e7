package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	// realTimeStage is the name of the last stage, which runs the tests that call tier.RealTime.
	realTimeStage = "real-time"
	// realTimeEnv is "last" in the earlier stages. tests.sh then defers those tests, and saves its arguments.
	realTimeEnv = "TEST_REALTIME"
)

// A batch is the deferred tests of one package in one build configuration.
type batch struct {
	pkg   string
	flags []string
	tests []string
}

// runRealTime runs the tests that the earlier stages deferred, one package at a time. It reports false if there are none.
func runRealTime(root, eventsDir string, out io.Writer) (stage, bool) {
	s := stage{target: realTimeStage}
	batches, err := readDeferred(eventsDir)
	if err != nil || len(batches) == 0 {
		s.err = err
		return s, err != nil
	}
	fmt.Fprintf(out, "\n=== %s tests\n", realTimeStage)
	var failed []string
	for i, b := range batches {
		prefix := fmt.Sprintf("%s.%d", realTimeStage, i)
		cmd := exec.Command("./tools/tests.sh", slices.Concat(b.flags, []string{"-p", "1", "-run", b.pattern(), "./" + b.pkg})...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = root, out, out
		cmd.Env = append(cmd.Environ(), eventsEnv+"="+filepath.Join(eventsDir, prefix), realTimeEnv+"=")
		if err := errors.Join(s.run(cmd), b.checkRan(eventsDir, prefix+".")); err != nil {
			fmt.Fprintf(out, "%s: %v\n", b.pkg, err)
			failed = append(failed, b.pkg)
		}
	}
	if len(failed) > 0 {
		s.err = errors.New(strings.Join(failed, ", "))
	}
	return s, true
}

// readDeferred returns the tests that were deferred in dir. A test that several stages deferred with the same flags
// appears once.
func readDeferred(dir string) ([]batch, error) {
	files, err := eventFiles(dir, "")
	if err != nil {
		return nil, err
	}
	batches := map[string]batch{}
	for _, file := range files {
		results, err := readResults(file)
		if err != nil {
			return nil, err
		}
		for _, r := range results {
			if _, ok := r.skipReason(deferred); !ok {
				continue
			}
			flags, err := readFlags(strings.TrimSuffix(file, ".json") + ".args")
			if err != nil {
				return nil, err
			}
			key := fmt.Sprint(flags, r.pkg)
			batches[key] = batch{r.pkg, flags, append(batches[key].tests, r.test)}
		}
	}
	var sorted []batch
	for _, key := range slices.Sorted(maps.Keys(batches)) {
		sorted = append(sorted, batches[key])
	}
	return sorted, nil
}

// readFlags returns the arguments that tests.sh saved, except those that select packages and tests.
func readFlags(file string) (flags []string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	args := strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-run", arg == "-skip", arg == "-exec":
			i++
		case !strings.HasPrefix(arg, ".") && !strings.HasPrefix(arg+"/", modulePrefix):
			flags = append(flags, arg)
		}
	}
	return flags, nil
}

// pattern returns the argument of -run that selects the batch's tests.
func (b batch) pattern() string {
	var patterns []string
	for _, test := range b.tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}

// checkRan returns an error unless the events with the given prefix have an outcome for each test. "go test" ignores a
// pattern that matches nothing.
func (b batch) checkRan(dir, prefix string) error {
	files, err := eventFiles(dir, prefix)
	if err != nil {
		return err
	}
	results, err := readResults(files...)
	if err != nil {
		return err
	}
	var errs []error
	for _, test := range b.tests {
		if !slices.ContainsFunc(results, func(r *result) bool {
			_, again := r.skipReason(deferred)
			return r.test == test && r.action != "" && !again
		}) {
			errs = append(errs, fmt.Errorf("the deferred test %s did not run", test))
		}
	}
	return errors.Join(errs...)
}
