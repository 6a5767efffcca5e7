//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/compose"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// Options configure a run.
type Options struct {
	Engine     string        // one of the stores in package cluster
	Profile    string        // fastProfile (the default) or stockProfile
	Duration   time.Duration // how long to inject faults
	Seed       uint64
	Faults     []string      // the faults to inject; the default is all of the profile's
	Each       bool          // continue past Duration until every fault has been injected
	Dir        string        // the directory for data, logs and the history
	TTL        time.Duration // in the stock profile, the driver's default
	Workers    int
	Mutant     string        // the mutation to test; see mutationTests
	Long       int           // one in every Long holds is a long hold; the default is 20
	LongFor    time.Duration // the maximum duration of a long hold; the default is 1.2 s
	Margin     time.Duration // extra time allowed for recovery after a fault; the default is 10 s
	Loops      []worker.Loop
	Log        io.Writer        `json:"-"`
	StopFaults <-chan struct{}  `json:"-"` // close it to stop injecting faults early
	Program    string           `json:"-"` // the absolute path of this program, which also runs the child processes
	Cluster    string           // processCluster (the default) or composeCluster
	Project    *compose.Project `json:"-"` // the running project, for composeCluster
	SocketDir  string           `json:"-"` // a directory with a short path that the workers can access
}

// The profiles.
const (
	// fastProfile shortens all timeouts and combines faults, in order to find safety violations quickly.
	fastProfile = "fast"
	// stockProfile uses the default settings of servers and clients, and one fault at a time. See stock.go.
	stockProfile = "stock"
)

// The implementations of cluster.Cluster.
const (
	processCluster = "process"
	composeCluster = "compose"
)

const (
	defaultMargin   = 10 * time.Second        // the default for Options.Margin
	defaultLongHold = 1200 * time.Millisecond // the default for Options.LongFor
)

// defaultOptions returns the options for a run whose child processes use this executable.
func defaultOptions(engine, profile string) (Options, error) {
	program, err := os.Executable()
	o := Options{Engine: engine, Profile: profile, TTL: 3 * time.Second, Workers: 4, Program: program}
	switch {
	case o.stock():
		o.TTL, o.Workers = stockTTL(engine), 3
	case engine == cluster.ZooKeeper:
		o.TTL = 4 * time.Second // holders can use only three quarters of it
	}
	return o, err
}

func (o *Options) stock() bool { return o.Profile == stockProfile }

func (o *Options) database() bool { return cluster.IsDatabase(o.Engine) }

func (o *Options) applyDefaults() {
	if o.Loops == nil {
		o.Loops = o.allLoops()
	}
	o.Margin = cmp.Or(o.Margin, defaultMargin)
	o.Long = cmp.Or(o.Long, 20)
	o.LongFor = cmp.Or(o.LongFor, defaultLongHold)
}

func (o *Options) validate() error {
	switch {
	case o.Engine != cluster.Etcd && o.Engine != cluster.ZooKeeper && !o.database():
		return fmt.Errorf("unknown store %q: use etcd, zookeeper, postgres, postgres-standby, mariadb, redis or all", o.Engine)
	case !slices.Contains([]string{"", fastProfile, stockProfile}, o.Profile):
		return fmt.Errorf("unknown profile %q: use fast or stock", o.Profile)
	case !slices.Contains([]string{"", processCluster, composeCluster}, o.Cluster):
		return fmt.Errorf("unknown cluster %q: use process or compose", o.Cluster)
	case o.Cluster == composeCluster && !o.stock():
		return errors.New("the compose cluster supports only the stock profile")
	case o.stock() && o.database():
		return fmt.Errorf("the stock profile requires etcd or ZooKeeper: use the fast profile for %s", o.Engine)
	case o.stock() && o.Mutant != "":
		return errors.New("-mutant requires the fast profile")
	case o.stock() && o.Workers < 2:
		return errors.New("the stock profile requires at least 2 workers")
	}
	for _, name := range o.Faults {
		if names := faultNames(o.allFaults()); !slices.Contains(names, name) {
			return fmt.Errorf("unknown fault %q for this store, profile and cluster: use one of %s", name, strings.Join(names, ", "))
		}
	}
	return nil
}

// allFaults returns the faults that the store, the profile and the cluster offer.
func (o *Options) allFaults() []fault {
	switch {
	case o.Cluster == composeCluster:
		return portableStockFaults(o.Engine)
	case o.stock():
		return stockFaults(o.Engine)
	case o.Engine == cluster.PostgresStandby:
		return standbyFaults()
	case o.database():
		return databaseFaults()
	}
	return faults()
}

// allLoops returns the profile's workloads.
func (o *Options) allLoops() []worker.Loop {
	switch {
	case o.stock():
		return stockLoops()
	case o.database():
		return databaseLoops()
	}
	return worker.DefaultLoops()
}

// loopsOf returns those of the loops that have the given kinds.
func loopsOf(all []worker.Loop, kinds []string) ([]worker.Loop, error) {
	var selected []worker.Loop
	for _, kind := range kinds {
		before := len(selected)
		for _, l := range all {
			if l.Kind == kind {
				selected = append(selected, l)
			}
		}
		if len(selected) == before {
			return nil, fmt.Errorf("unknown workload %q: use one of %s", kind, strings.Join(loopKinds(all), ", "))
		}
	}
	return selected, nil
}

func loopKinds(all []worker.Loop) []string {
	var kinds []string
	for _, l := range all {
		if !slices.Contains(kinds, l.Kind) {
			kinds = append(kinds, l.Kind)
		}
	}
	return kinds
}
