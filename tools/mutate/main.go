// Command mutate checks that every safety guard has a test that fails without it. Run it in the tools directory.
//
//	mutate [FILE...]                            check the guards in the catalog, or only those in the files
//	mutate -survey PACKAGE[,PACKAGE] FILE...    try every mutation of the files against the tests of the packages
//
// Paths are relative to the repository, as in "mutate -survey zk zk/reap.go". The catalog is the directory guards, whose
// README describes the format.
//
// A survey forces each condition to be true and false, removes each operand of &&, ||, min and max, and removes each
// call statement and each assignment of true or false. It prints the results in the catalog's format. It omits the
// mutations for which the catalog already has a test.
//
// All mutations are compiled into one test binary per package, and an environment variable selects one of them. A mutation
// runs only against the tests in which it changes a value. The working tree is never modified.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options holds the command line.
type options struct {
	root     string
	catalog  string
	files    []string
	packages []string // the packages whose tests a survey runs
	run      string
	skip     string
	budget   time.Duration
	jobs     int
	count    int
}

func main() {
	o := options{root: "..", catalog: "mutate/guards"}
	flag.Func("survey", "try every mutation against the tests of these comma-separated `packages`", func(list string) error {
		o.packages = strings.Split(list, ",")
		return nil
	})
	flag.StringVar(&o.run, "run", "", "survey only the tests that match this `pattern`")
	flag.StringVar(&o.skip, "skip", "", "omit the tests that match this `pattern` from the survey")
	flag.DurationVar(&o.budget, "budget", 5*time.Second, "maximum CPU time of the tests that a survey runs for one mutation")
	flag.IntVar(&o.jobs, "jobs", runtime.NumCPU(), "number of concurrent test processes")
	flag.IntVar(&o.count, "count", 1, "run each cataloged mutation this many times, to find tests that catch it only by chance")
	flag.Parse()
	o.files = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options, out io.Writer) error {
	if o.jobs < 1 || o.count < 1 {
		return errors.New("-jobs and -count must be at least 1")
	}
	if len(o.packages) == 0 && o.run+o.skip != "" {
		return errors.New("-run and -skip need -survey")
	}
	for i, file := range o.files {
		if strings.HasPrefix(file, "-") {
			return fmt.Errorf("put %s before the files", file)
		}
		o.files[i] = path.Clean(file)
		if info, err := os.Stat(filepath.Join(o.root, file)); err != nil || info.IsDir() {
			return fmt.Errorf("%s is not a file; paths are relative to the repository, such as zk/reap.go", file)
		}
	}
	entries, err := readCatalog(o.catalog)
	if err != nil {
		return err
	}
	if len(o.files) > 0 {
		entries = slices.DeleteFunc(entries, func(e entry) bool { return !slices.Contains(o.files, e.file) })
	}
	if len(o.packages) > 0 {
		return survey(ctx, o, entries, out)
	}
	for _, file := range o.files {
		if !slices.ContainsFunc(entries, func(e entry) bool { return e.file == file && !e.harmless() }) {
			return fmt.Errorf("the catalog lists no guard in %s", file)
		}
	}
	return check(ctx, o, entries, out)
}
