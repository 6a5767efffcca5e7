package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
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
	if len(guards) == 0 {
		return errors.New("the catalog lists no guard in these files")
	}
	mutations := slices.SortedFunc(maps.Keys(guards), func(a, b *mutation) int { return cmp.Compare(a.String(), b.String()) })
	byTest, packages := map[test][]int{}, map[string]bool{}
	for id, m := range mutations {
		byTest[guards[m]] = append(byTest[guards[m]], id)
		packages[guards[m].pkg] = true
	}
	r, err := build(ctx, o.root, mutations, slices.Sorted(maps.Keys(packages)))
	if err != nil {
		return err
	}
	defer r.close()

	tests := slices.SortedFunc(maps.Keys(byTest), func(a, b test) int { return cmp.Compare(a.String(), b.String()) })
	problems := make([]string, len(mutations))
	err = forEach(ctx, o.jobs, len(tests), func(ctx context.Context, i int) error {
		return checkTest(ctx, r, tests[i], byTest[tests[i]], problems)
	})
	if err != nil {
		return err
	}
	missed := 0
	for id, problem := range problems {
		if problem != "" {
			missed++
			fmt.Fprintf(out, "%v\n\t%v %s\n", mutations[id], guards[mutations[id]], problem)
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
	for _, id := range ids {
		if len(baseline.tests("PASS")) == 0 || len(baseline.reached) == 0 {
			problems[id] = "does not exist, was skipped, or does not reach the guard"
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
