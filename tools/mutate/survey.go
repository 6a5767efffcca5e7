package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"sync"
	"time"
)

// Verdicts on a mutation that no test caught.
const (
	survived   = "survived"
	notReached = "not reached"
)

// singleRuns is the number of tests that run alone before the others share a process. Most mutations fail the first test.
const singleRuns = 2

// A surveyor searches for the tests that catch mutations.
type surveyor struct {
	options
	runner    *runner
	mutations []*mutation

	mu       sync.Mutex
	baseline map[test]usage       // without a mutation
	reaching map[int][]test       // by mutation
	catchers map[*function][]test // the tests that have caught a mutation of the function
}

// survey tries the mutations of o.files for which the catalog has no test, and prints the results.
func survey(ctx context.Context, o options, catalog []entry, out io.Writer) error {
	mutations, err := untested(newSources(o.root), o.files, catalog)
	if err != nil {
		return err
	}
	r, err := build(ctx, o.root, mutations, o.packages)
	if err != nil {
		return err
	}
	defer r.close()
	s := &surveyor{
		options: o, runner: r, mutations: mutations,
		baseline: map[test]usage{}, reaching: map[int][]test{}, catchers: map[*function][]test{},
	}
	for _, pkg := range o.packages {
		if err := s.profile(ctx, pkg); err != nil {
			return err
		}
	}
	verdicts := make([]string, len(mutations))
	err = forEach(ctx, o.jobs, len(mutations), func(ctx context.Context, id int) (err error) {
		verdicts[id], err = s.try(ctx, id)
		if err == nil {
			log.Printf("%d/%d %v: %s", id+1, len(mutations), mutations[id], verdicts[id])
		}
		return err
	})
	printVerdicts(out, mutations, verdicts, catalog) // also after an interrupt
	return err
}

// untested returns the systematic mutations of the files, except those for which the catalog has a test.
func untested(sources *sources, files []string, catalog []entry) ([]*mutation, error) {
	if len(files) == 0 {
		return nil, errors.New("a survey needs at least one file")
	}
	var mutations []*mutation
	for _, path := range files {
		f, err := sources.file(path)
		if err != nil {
			return nil, err
		}
		for _, fn := range f.functions {
			mutations = append(mutations, fn.mutations()...)
		}
	}
	mutations = slices.DeleteFunc(mutations, func(m *mutation) bool {
		return slices.ContainsFunc(catalog, func(e entry) bool { return !e.harmless() && e.covers(m) })
	})
	if len(mutations) == 0 {
		return nil, errors.New("these files have no mutation that the catalog lacks")
	}
	return mutations, nil
}

// profile runs each test of a package alone, to find the mutations that it reaches.
func (s *surveyor) profile(ctx context.Context, pkg string) error {
	all, err := s.runner.run(ctx, pkg, noMutation, "-test.run="+s.run, "-test.skip="+s.skip)
	if err != nil {
		return err
	}
	for _, name := range all.tests("FAIL") {
		log.Printf("omitting %s %s, which fails without a mutation", pkg, name)
	}
	names := all.tests("PASS")
	if len(names) == 0 {
		return fmt.Errorf("no test of %s passed:\n%s", pkg, all.output)
	}
	log.Printf("profiling %d tests of %s", len(names), pkg)
	return forEach(ctx, s.jobs, len(names), func(ctx context.Context, i int) error {
		t := test{pkg, names[i]}
		alone, err := s.runner.runTests(ctx, []test{t}, noMutation, baselineTimeout)
		if err != nil {
			return err
		}
		if alone.failed {
			log.Printf("omitting %v, which fails when it runs alone", t)
			return nil
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.baseline[t] = alone.usage
		for _, id := range slices.Compact(slices.Sorted(slices.Values(alone.reached))) {
			s.reaching[id] = append(s.reaching[id], t)
		}
		return nil
	})
}

// try runs tests until one of them catches the mutation, and returns the verdict.
func (s *surveyor) try(ctx context.Context, id int) (string, error) {
	batches := s.batches(id)
	if len(batches) == 0 {
		return notReached, nil
	}
	for _, batch := range batches {
		var normal time.Duration
		for _, t := range batch {
			normal += s.baseline[t].elapsed
		}
		o, err := s.runner.runTests(ctx, batch, id, timeout(normal))
		if err != nil {
			return "", err
		}
		if !o.failed {
			continue
		}
		catcher := batch[0]
		if failed := o.tests("FAIL"); len(failed) > 0 {
			catcher.name = failed[0]
		} else if len(batch) > 1 {
			return "crashed or hung a test in " + catcher.pkg, nil
		}
		s.mu.Lock()
		s.catchers[s.mutations[id].function] = append(s.catchers[s.mutations[id].function], catcher)
		s.mu.Unlock()
		return "test " + catcher.String(), nil
	}
	return survived, nil
}

// batches groups the tests that reach a mutation into processes, within the budget. The tests that caught its neighbors
// come first, and then the fastest.
func (s *surveyor) batches(id int) [][]test {
	s.mu.Lock()
	defer s.mu.Unlock()
	cost := func(t test) time.Duration {
		if slices.Contains(s.catchers[s.mutations[id].function], t) {
			return s.baseline[t].cost() / 100
		}
		return s.baseline[t].cost()
	}
	tests := slices.SortedFunc(slices.Values(s.reaching[id]), func(a, b test) int { return cmp.Compare(cost(a), cost(b)) })
	var (
		batches [][]test
		spent   time.Duration
	)
	shared := map[string]int{} // the index of each package's batch
	for i, t := range tests {
		spent += s.baseline[t].cost()
		if spent > s.budget && i >= singleRuns {
			break
		}
		if batch, ok := shared[t.pkg]; ok {
			batches[batch] = append(batches[batch], t)
			continue
		}
		if i >= singleRuns {
			shared[t.pkg] = len(batches)
		}
		batches = append(batches, []test{t})
	}
	return batches
}

// printVerdicts prints the results in the catalog's format, and then the totals. A survivor appears under its note, if it has one.
func printVerdicts(out io.Writer, mutations []*mutation, verdicts []string, catalog []entry) {
	var (
		lastFunction               *function
		lastVerdict                string
		caught, noted, unexplained int
	)
	for id, m := range mutations {
		verdict := verdicts[id]
		switch note := slices.IndexFunc(catalog, func(e entry) bool { return e.covers(m) }); {
		case verdict == "": // interrupted
			continue
		case verdict != survived && verdict != notReached:
			caught++
		case note >= 0:
			verdict = catalog[note].note
			noted++
		default:
			unexplained++
		}
		if m.function != lastFunction {
			lastFunction, lastVerdict = m.function, ""
			fmt.Fprintln(out, m.function.file.path, m.function.name)
		}
		if verdict != lastVerdict {
			lastVerdict = verdict
			fmt.Fprintf(out, "\t%s\n", verdict)
		}
		fmt.Fprintf(out, "\t\t%s\n", m.change())
	}
	fmt.Fprintf(out, "# %d mutations: %d caught, %d harmless, %d unexplained\n", caught+noted+unexplained, caught, noted, unexplained)
}
