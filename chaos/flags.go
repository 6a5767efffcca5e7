//go:build linux

package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
)

// A commandLine holds the parsed flags.
type commandLine struct {
	runs       []Options // one per store
	dir        string    // "" for a temporary directory
	keepDir    bool      // keep a temporary directory even if there are no violations
	reportFile string    // "" for no report
	recheckDir string    // a saved run to check instead of starting a new one
}

// errUsagePrinted means that the flag package has already reported the error.
var errUsagePrinted = errors.New("the usage was printed")

// runFlags holds the flags that determine the options of each run.
type runFlags struct {
	profile, cluster, faults, loops, mutation string
	duration, margin                          time.Duration
	seed                                      uint64
	workers                                   int
	each                                      bool
}

func parseFlags(args []string, stderr io.Writer) (c commandLine, err error) {
	var f runFlags
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.SetOutput(stderr)
	engine := flags.String("engine", cluster.Etcd,
		"`store` to test: etcd, zookeeper, postgres, postgres-standby, mariadb, redis, or all to test etcd and ZooKeeper concurrently")
	flags.StringVar(&f.profile, "profile", "", "fast, or stock for default settings and one fault at a time (default: fast; stock in containers)")
	flags.StringVar(&f.cluster, "cluster", processCluster, "process for local processes, or compose for containers")
	flags.DurationVar(&f.duration, "duration", 2*time.Minute, "how long to inject faults")
	flags.Uint64Var(&f.seed, "seed", 0, "seed for the sequence of faults (default: random)")
	flags.StringVar(&f.faults, "faults", "", "comma-separated `list` of faults to inject (default: all)\nfast profile: "+
		strings.Join(faultNames(faults()), ",")+"\npostgres, mariadb and redis: "+strings.Join(faultNames(databaseFaults()), ",")+
		"\npostgres-standby: "+strings.Join(faultNames(standbyFaults()), ",")+
		"\nstock profile: "+strings.Join(faultNames(stockFaults(cluster.Etcd)), ","))
	flags.IntVar(&f.workers, "workers", 0, "number of client processes (default 4; 3 in the stock profile)")
	flags.StringVar(&f.loops, "loops", "", "comma-separated `list` of workloads to run (default: all): "+strings.Join(loopKinds(databaseLoops()), ","))
	flags.BoolVar(&f.each, "each", false, "continue past -duration until every fault has been injected")
	flags.StringVar(&c.dir, "dir", "", "`directory` for data, logs and the history (default: a temporary directory)")
	flags.StringVar(&f.mutation, "mutant", "", "test the checks with this deliberate `bug`\netcd: "+strings.Join(mutationNames(cluster.Etcd), ",")+
		"\npostgres, mariadb and redis: "+strings.Join(mutationNames(cluster.Postgres), ",")+
		"\npostgres-standby: "+strings.Join(mutationNames(cluster.PostgresStandby), ","))
	flags.StringVar(&c.recheckDir, "check", "", "recheck the run saved in `directory` instead of starting a new run")
	flags.StringVar(&c.reportFile, "report", "", "write an HTML report to `file`; -engine all adds each store's name to it")
	flags.DurationVar(&f.margin, "margin", defaultMargin, "extra time allowed for recovery after a fault; increase it on a busy machine")
	flags.BoolVar(&c.keepDir, "keep", false, "keep the temporary directory even if the run finds no violations")
	switch {
	case flags.Parse(args) != nil:
		return c, errUsagePrinted
	case flags.NArg() > 0:
		return c, fmt.Errorf("unexpected argument %q: chaos accepts only flags", flags.Arg(0))
	case f.workers < 0:
		return c, fmt.Errorf("-workers must not be negative (got %d)", f.workers)
	case f.margin <= 0:
		return c, fmt.Errorf("-margin must be positive (got %v)", f.margin)
	}
	f.seed = cmp.Or(f.seed, randomSeed())
	if f.cluster == composeCluster {
		f.profile = cmp.Or(f.profile, stockProfile)
	}
	engines := []string{*engine}
	if *engine == "all" {
		engines = []string{cluster.Etcd, cluster.ZooKeeper}
	}
	for _, engine := range engines {
		o, err := f.options(engine)
		if err != nil {
			return c, err
		}
		c.runs = append(c.runs, o)
	}
	return c, nil
}

// options returns the validated options of the run on one store.
func (f runFlags) options(engine string) (Options, error) {
	o, err := defaultOptions(engine, f.profile)
	if err != nil {
		return o, err
	}
	o.Cluster, o.Duration, o.Seed, o.Each, o.Margin, o.Workers = f.cluster, f.duration, f.seed, f.each, f.margin, cmp.Or(f.workers, o.Workers)
	if f.faults != "" {
		o.Faults = strings.Split(f.faults, ",")
	}
	if f.loops != "" {
		o.Loops, err = loopsOf(o.allLoops(), strings.Split(f.loops, ","))
		if err != nil {
			return o, err
		}
	}
	if f.mutation != "" {
		i := slices.Index(mutationNames(engine), f.mutation)
		if i < 0 {
			return o, fmt.Errorf("unknown mutation %q for %s: -help lists the mutations of each store", f.mutation, engine)
		}
		o = mutationTests(engine)[i].options(o)
	}
	return o, o.validate()
}

func randomSeed() uint64 { return rand.Uint64N(1e6) + 1 }

// parseSeed parses a seed, or returns a random one if text is empty.
func parseSeed(text string) (uint64, error) {
	if text == "" {
		return randomSeed(), nil
	}
	return strconv.ParseUint(text, 10, 64)
}
