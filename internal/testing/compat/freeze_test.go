package compat_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestFrozenWaitersOfTwoVersions alternates old and new waiters under two freezes of one target.
func TestFrozenWaitersOfTwoVersions(t *testing.T) {
	old, current := holder{buildCLI(t, thirdRelease), "hold NAME"}, holder{buildCLI(t, workingTree), "hold NAME"}
	t.Parallel()
	url := stores()["etcd"](t)(t)
	c, ctx := dial(t, url), t.Context()
	var freezes []recipes.Freeze
	for _, reason := range []string{"restart", "month end"} {
		result, err := c.Freeze(ctx, "deploy", &recipes.FreezeOptions{Reason: reason})
		require.NoError(t, err)
		freezes = append(freezes, result.Freeze)
	}
	var waiters []*process
	for i, h := range []holder{old, current, old, old, current, current} {
		waiters = append(waiters, run(t, h.program, h.commandLine(url, "deploy", "--", "echo", "holding")...))
		testwait.Eventually(t, "the waiter to park", func() bool {
			x, err := c.Explain(ctx, "deploy")
			return err == nil && len(x.Lock.Entries) == i+1 && !slices.ContainsFunc(x.Lock.Entries, func(e recipes.Entry) bool { return e.Frozen() == nil })
		})
	}
	for _, f := range freezes {
		requireExcluded(t, old, url, "deploy")
		for _, p := range waiters {
			require.NotContains(t, p.output(), "holding\n")
		}
		_, err := c.UnfreezeFunc(ctx, "deploy", "", f.Equal)
		require.NoError(t, err)
	}
	for _, p := range waiters {
		p.waitForLine(t, "holding")
	}
}
