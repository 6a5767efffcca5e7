package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// growthCommand is the subcommand that runs each recipe at several sizes, to show how its cost grows.
const growthCommand = "growth"

// A workload measures one recipe at increasing sizes, on each of several stores.
type workload struct {
	name, title string
	unit        string // what a size counts
	sizes       []int
	stores      []growthStore
	run         func(ctx context.Context, env growthEnv) ([]report.Count, error)
}

// A growthEnv is the environment of one workload at one size.
type growthEnv struct {
	store   growthStore
	backend backend
	name    string // unique to this size; on a coordination store, also the root
	size    int
	window  time.Duration // the length of a measurement that runs for a fixed time
	quick   bool          // a smoke test, which may share the machine
}

func workloads() []workload {
	coordination := []growthStore{etcdGrowth, zkGrowth}
	return []workload{
		{"queue", "Work queue", "items", []int{1_000, 10_000, 50_000}, coordination, measureQueue},
		{"semaphore", "Semaphore", "permits", []int{50, 500}, coordination, measureSemaphore},
		{"once", "Once", "results kept", []int{1_000, 100_000}, coordination, measureOnce},
		{"once", "Once on databases", "results kept", []int{1_000, 1_000_000}, []growthStore{postgresGrowth, redisGrowth}, measureOnce},
		{"limiter", "Rate limiter", "keys", []int{10_000, 100_000}, coordination, measureLimiter},
		{"ls", "Listing locks", "released locks", []int{5_000, 50_000}, []growthStore{postgresGrowth, mariaGrowth, sqliteGrowth, redisGrowth}, measureListing},
		{"stats", "History statistics", "holds", []int{500_000, 5_000_000}, []growthStore{sqliteGrowth, postgresGrowth}, measureStats},
	}
}

// A growthBench is one run of the growth subcommand.
type growthBench struct {
	*driver
	quick bool
}

// runGrowth implements the growth subcommand.
func runGrowth(ctx context.Context, d *driver) error {
	b := &growthBench{driver: d}
	flags := flag.NewFlagSet("bench "+growthCommand, flag.ContinueOnError)
	d.defineFlags(flags, "run only the measurements that match `REGEXP`, such as queue/zookeeper/50000", "write the Markdown report to `FILE`")
	flags.BoolVar(&b.quick, "quick", false, "run only one small size, as a smoke test")
	if err := d.parse(flags); err != nil {
		return err
	}
	return d.run("the times will be unreliable", func() error {
		sections, err := b.runAll(ctx)
		if err != nil {
			return err
		}
		page := report.GrowthPage{Command: d.command, Facts: d.facts, Sections: sections}
		return d.writeReport(page.Markdown)
	})
}

func (b *growthBench) runAll(ctx context.Context) (sections []report.GrowthSection, err error) {
	var names []string
	for _, w := range workloads() {
		section := report.GrowthSection{Title: w.title, Unit: w.unit}
		for _, s := range w.stores {
			names = append(names, w.name+"/"+s.name)
			columns, err := b.runOnStore(ctx, w, s)
			if err != nil {
				return nil, err
			}
			section.Columns = append(section.Columns, columns...)
		}
		if len(section.Columns) > 0 {
			sections = append(sections, section)
		}
	}
	if len(sections) == 0 {
		return nil, fmt.Errorf("nothing matches -run %v; the measurements are %s", b.only, strings.Join(names, ", "))
	}
	return sections, nil
}

// selectSizes returns the sizes to run, and the length of a timed measurement.
func (b *growthBench) selectSizes(w workload, s growthStore) (sizes []int, window time.Duration) {
	all, window := w.sizes, 6*time.Second
	if b.quick {
		all, window = []int{max(10, w.sizes[0]/100)}, 300*time.Millisecond
	}
	for _, size := range all {
		if b.only.MatchString(fmt.Sprintf("%s/%s/%d", w.name, s.name, size)) {
			sizes = append(sizes, size)
		}
	}
	return sizes, window
}

// runOnStore runs the selected sizes of a workload on a new server, so that other workloads' data can't affect it.
func (b *growthBench) runOnStore(ctx context.Context, w workload, s growthStore) (columns []report.GrowthColumn, err error) {
	sizes, window := b.selectSizes(w, s)
	if len(sizes) == 0 {
		return nil, nil
	}
	server, err := s.start(ctx, b.workspace, 1)
	var notInstalled testserver.NotInstalledError
	if errors.As(err, &notInstalled) {
		return []report.GrowthColumn{{Store: s.title, SkipReason: notInstalled.Error()}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	defer func() { err = errors.Join(err, server.close()) }()
	for _, size := range sizes {
		id := fmt.Sprintf("%s/%s/%d", w.name, s.name, size)
		counts, err := w.run(ctx, growthEnv{store: s, backend: server, name: slug(id), size: size, window: window, quick: b.quick})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", id, err)
		}
		b.logf("%s: %s", id, report.Summary(counts))
		columns = append(columns, report.GrowthColumn{Store: s.title, Size: size, Counts: counts})
	}
	return columns, nil
}
