package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// baselineTimeout limits a test that runs without a mutation.
const baselineTimeout = 5 * time.Minute

// check verifies that each test in the catalog passes, and that it fails with each of its mutations.
func check(ctx context.Context, o options, entries []entry, out io.Writer) error {
	guards, err := resolve(newSources(o.root), entries)
	if err != nil {
		return err
	}
	mutations := slices.SortedFunc(maps.Keys(guards), func(a, b *mutation) int { return cmp.Compare(a.String(), b.String()) })
	byTest, packages := map[test][]int{}, map[string]bool{}
	for id, m := range mutations {
		t := guards[m].test
		byTest[t], packages[t.pkg] = append(byTest[t], id), true
	}
	r, err := build(ctx, o.root, mutations, slices.Sorted(maps.Keys(packages)))
	if err != nil {
		return err
	}
	defer r.close()

	tests := slices.SortedFunc(maps.Keys(byTest), func(a, b test) int { return cmp.Compare(a.String(), b.String()) })
	problems := make([]string, len(mutations))
	err = forEach(ctx, o.jobs, len(tests), func(ctx context.Context, i int) error {
		return checkTest(ctx, r, tests[i], slices.Repeat(byTest[tests[i]], o.count), problems)
	})
	if err != nil {
		return err
	}
	missed := 0
	for id, problem := range problems {
		if problem != "" {
			missed++
			e := guards[mutations[id]]
			fmt.Fprintf(out, "%s: %v\n\t%v %s\n", e.position, mutations[id], e.test, problem)
		}
	}
	if missed > 0 {
		return fmt.Errorf("%d of %d mutations were not caught", missed, len(mutations))
	}
	fmt.Fprintf(out, "%d tests caught all %d mutations\n", len(tests), len(mutations))
	return nil
}

// checkTest runs t with each of the mutations, and sets problems[id] for those that it does not catch.
func checkTest(ctx context.Context, r *runner, t test, ids []int, problems []string) error {
	baseline, err := r.runTests(ctx, []test{t}, noMutation, baselineTimeout)
	if err != nil {
		return err
	}
	if baseline.failed {
		return fmt.Errorf("%v fails without a mutation:\n%s", t, baseline.output)
	}
	ran := strings.Contains(baseline.output, "--- PASS: "+t.name+" (") // the parent of a missing subtest passes too
	for _, id := range ids {
		if !ran {
			problems[id] = "does not exist or was skipped"
			continue
		}
		mutated, err := r.runTests(ctx, []test{t}, id, timeout(baseline.elapsed))
		switch {
		case err != nil:
			return err
		case !slices.Contains(mutated.reached, id):
			problems[id] = "does not reach the guard"
		case !mutated.failed:
			problems[id] = "passes with the mutation"
		}
	}
	return nil
}
