package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// A bench is one run of the lock benchmarks, or of the recipes or http subcommand. All of them run scenarios.
type bench struct {
	*driver
	quick      bool
	rounds     int
	duration   time.Duration // per contender and round
	nodes      []int         // cluster sizes
	contenders *regexp.Regexp
	matched    bool // whether -run matched any scenario
}

// runScenarios implements the modes of a bench.
func runScenarios(ctx context.Context, d *driver) error {
	b, err := newBench(d)
	if err != nil {
		return err
	}
	return b.measure(ctx)
}

func (b *bench) measure(ctx context.Context) error {
	return b.run("the results will be unreliable", func() error {
		switch b.subcommand {
		case httpCommand:
			return b.runHTTP(ctx)
		case recipesCommand:
			return b.runGroups(ctx, recipeGroups(b.quick))
		}
		return b.runGroups(ctx, groups(b.nodes))
	})
}

// runGroups runs the selected scenarios of all groups, and writes the report.
func (b *bench) runGroups(ctx context.Context, all []group) error {
	page := report.Page{Command: b.command, Recipes: b.subcommand == recipesCommand, Facts: b.facts}
	for _, g := range all {
		group, versions, err := b.runGroup(ctx, g)
		if err != nil {
			return err
		}
		if group != nil {
			page.Groups = append(page.Groups, *group)
		}
		for _, v := range versions {
			if !slices.Contains(page.Facts, v) { // clusters of different sizes report the same versions
				page.Facts = append(page.Facts, v)
			}
		}
	}
	if !b.matched {
		return b.noMatchError(scenarioNames(all))
	}
	page.Facts = append(page.Facts, report.Fact{Name: "Rounds", Value: fmt.Sprintf("%d, with %v per contender", b.rounds, b.duration)})
	if b.output == "" {
		return page.Text(b.out)
	}
	if err := b.writeReport(page.Markdown); err != nil {
		return err
	}
	return writeCharts(page.Groups, filepath.Dir(b.output))
}

func (b *bench) noMatchError(scenarios []string) error {
	return fmt.Errorf("no scenario matches -run %v; the scenarios are %s", b.only, strings.Join(scenarios, ", "))
}

// runGroup starts the group's backend and runs the selected scenarios. It returns nil if none is selected.
func (b *bench) runGroup(ctx context.Context, g group) (result *report.Group, versions []report.Fact, err error) {
	var wanted []scenario
	for _, s := range g.scenarios {
		if b.only.MatchString(g.name + "/" + s.name) {
			wanted = append(wanted, s)
		}
	}
	if len(wanted) == 0 {
		return nil, nil, nil
	}
	b.matched = true
	result = &report.Group{Title: g.title, Chart: chartFile(b.output, g.name)}
	store, err := g.start(ctx, b.workspace, g.nodes)
	var notInstalled testserver.NotInstalledError
	if errors.As(err, &notInstalled) {
		b.logf("%s: not measured: %v", g.name, notInstalled)
		result.SkipReason = notInstalled.Error()
		return result, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", g.name, err)
	}
	defer func() { err = errors.Join(err, store.close()) }()
	for _, s := range wanted {
		measured, err := b.runScenario(ctx, store, g.name, s)
		if err != nil {
			return nil, nil, fmt.Errorf("%s/%s: %w", g.name, s.name, err)
		}
		result.Scenarios = append(result.Scenarios, measured)
	}
	versions, err = store.versions(ctx)
	return result, versions, err
}

// An activeContender is a contender's state while a scenario runs.
type activeContender struct {
	contender
	env    benchEnv
	runner runner // nil once the contender is dropped
	result *report.Result
}

// drop removes a failed contender from the scenario. If the contender is lockctl, drop returns the error instead.
func (e *activeContender) drop(err error) error {
	if e.role == report.Ours {
		return fmt.Errorf("%s: %w", e.name, err)
	}
	var notInstalled testserver.NotInstalledError
	e.result.SkipReason = "failed: " + err.Error()
	if errors.As(err, &notInstalled) {
		e.result.SkipReason = notInstalled.Error()
	}
	e.result.Samples, e.result.Counts = nil, nil
	if e.runner != nil {
		_ = e.runner.close() // the first error is the one to report
		e.runner = nil
	}
	return nil
}

// runScenario runs a warm-up round, the measured rounds, and a final round that counts the servers' work.
func (b *bench) runScenario(ctx context.Context, store backend, group string, s scenario) (_ *report.Scenario, err error) {
	result := &report.Scenario{Name: group + "/" + s.name, Title: s.title, Operation: s.operation, Goals: s.goals}
	var active []*activeContender
	defer func() {
		for _, e := range active {
			if e.runner != nil {
				err = errors.Join(err, e.runner.close())
			}
		}
	}()
	for _, c := range s.contenders {
		if !b.contenders.MatchString(c.name) {
			continue
		}
		e := &activeContender{contender: c, result: &report.Result{Name: c.name, Role: c.role}}
		e.env = benchEnv{backend: store, workspace: b.workspace, clients: s.clients, name: s.name + "-" + slug(c.name)}
		active = append(active, e)
		result.Results = append(result.Results, e.result)
		opened, err := c.open(ctx, e.env)
		if err == nil {
			e.runner = opened
		} else if err := e.drop(err); err != nil {
			return nil, err
		}
	}
	err = b.runRound(ctx, active, 0, func(e *activeContender) error {
		if _, ok := e.runner.(*isolatedRunner); ok { // it warms up before each round
			return nil
		}
		_, err := e.runner.measure(ctx, b.duration)
		return err
	})
	for round := 0; round < b.rounds && err == nil; round++ {
		err = b.runRound(ctx, active, round, func(e *activeContender) error { return b.sample(ctx, e) })
	}
	if err == nil {
		err = b.runRound(ctx, active, 0, func(e *activeContender) error { return b.countCosts(ctx, e) })
	}
	if err != nil {
		return nil, err
	}
	b.summarize(result)
	return result, nil
}

// runRound calls do for every contender that has not been dropped. The order rotates with round.
func (b *bench) runRound(ctx context.Context, active []*activeContender, round int, do func(e *activeContender) error) error {
	for i := range active {
		e := active[(i+round)%len(active)]
		if e.runner == nil {
			continue
		}
		runtime.GC() // don't charge this contender for the previous one's garbage
		err := do(e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			continue
		}
		if err := e.drop(err); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) sample(ctx context.Context, e *activeContender) error {
	if s, ok := e.runner.(prober); ok {
		if err := s.probe(ctx, b.duration); err != nil {
			return err
		}
	}
	window := b.duration
	times, err := e.runner.measure(ctx, window)
	for err == nil && len(times) < minSampleOps && window < maxWindowFactor*b.duration { // the machine is busy
		window *= 2
		times, err = e.runner.measure(ctx, window)
	}
	if err != nil {
		return err
	}
	var sample report.Sample
	if _, ok := e.runner.(latencyRunner); ok {
		sample, err = report.NewLatencySample(times)
	} else {
		sample, err = report.NewSample(times, window)
	}
	e.result.Samples = append(e.result.Samples, sample)
	return err
}

// Limits for repeating a measurement that completed too few operations. Server counts include background traffic from
// the sessions, so they must be averaged over many operations.
const (
	minSampleOps     = 2
	maxWindowFactor  = 16 // multiple of -duration
	minCountedOps    = 20
	maxCountAttempts = 10
)

// countCosts measures the server and client costs per operation.
func (b *bench) countCosts(ctx context.Context, e *activeContender) error {
	if r, ok := e.runner.(*isolatedRunner); ok { // it has counted during the rounds
		e.result.Counts = r.stats()
		return nil
	}
	before, err := settledCounts(ctx, e.env.backend)
	if err != nil {
		return err
	}
	stop := measureCPU(e.runner)
	operations := 0
	for attempt := 0; operations < minCountedOps && attempt < maxCountAttempts; attempt++ {
		times, err := e.runner.measure(ctx, min(b.duration, time.Second))
		if err != nil {
			return err
		}
		operations += len(times)
	}
	cpu := stop(operations)
	after, err := settledCounts(ctx, e.env.backend)
	if err != nil {
		return err
	}
	for i := range after {
		each := (after[i].Value - before[i].Value) / float64(operations)
		e.result.Counts = append(e.result.Counts, report.Count{Name: after[i].Name, Value: each})
	}
	e.result.Counts = append(e.result.Counts, cpu...)
	if t, ok := e.runner.(statsReporter); ok {
		e.result.Counts = append(e.result.Counts, t.stats()...)
	}
	return nil
}

// summarize logs a one-line summary of a finished scenario.
func (b *bench) summarize(s *report.Scenario) {
	var parts []string
	for _, r := range s.Results {
		what := r.SkipReason
		if len(r.Samples) > 0 {
			what = report.Duration(r.Time())
		}
		parts = append(parts, r.Name+" "+what)
	}
	b.logf("%s: %s", s.Name, strings.Join(parts, ", "))
}

// slug converts name to lowercase letters, digits and hyphens.
func slug(name string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(name)), "-")
}

// chartFile returns the file name of a group's chart, relative to the report.
func chartFile(page, group string) string {
	return strings.TrimSuffix(filepath.Base(page), filepath.Ext(page)) + "-" + group + ".svg"
}

// writeCharts writes the chart of each group that was measured.
func writeCharts(groups []report.Group, dir string) error {
	for _, g := range groups {
		if len(g.Scenarios) == 0 {
			continue
		}
		err := writeFile(filepath.Join(dir, g.Chart), func(w io.Writer) error {
			return report.Chart(w, "Time per operation on "+g.Title, g.Scenarios)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
