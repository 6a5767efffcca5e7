package problems

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestDeadLettersGiveTheMostCommonReason(t *testing.T) {
	t.Parallel()
	failed := func(lastError string) *recipes.ItemInfo {
		return &recipes.ItemInfo{Dead: "attempt 2 failed: exit code 1", LastError: lastError}
	}
	redacted := func(lastError string) *recipes.ItemInfo { return new(failed(lastError).WithoutError()) }
	for want, dead := range map[string][]*recipes.ItemInfo{
		"1 dead letter; reason: exit code 1: no disk":                {failed("exit code 1: no disk")},
		"2 dead letters; reason: no route to 10.0.0.7":               {failed("no route to 10.0.0.7"), failed("no route to 10.0.0.7")},
		"3 dead letters; most common reason (2 of 3): no route to …": {failed("no route to 10.0.0.7"), failed("no route to 10.0.0.8"), failed("no disk")},
		"2 dead letters; most common reason (1 of 2): second":        {failed("first"), failed("second")},
		"2 dead letters; reason: attempt 2 failed":                   {redacted("first"), redacted("second")},
		"1 dead letter; reason: returned by the worker on attempt 3": {{Dead: "returned by the worker on attempt 3", LastError: "an earlier failure"}},
	} {
		require.Equal(t, want, describeDeadLetters(dead, len(dead)))
	}
}
