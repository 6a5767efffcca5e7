package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
)

func TestOnlyTheRulesTimesAreConverted(t *testing.T) {
	t.Parallel()
	// <ours> must be converted, and <theirs> is in a label, a reason or an error.
	for text, when := range map[string]problems.Condition{
		"lost by a@b (run: <theirs>): its session ended between <ours> and <ours>":                      problems.Lost,
		"lost by a@b: its detached hold expired at <ours> without a release":                            problems.Lost,
		"held for more than 4h by a@b (<theirs>)":                                                       problems.Held,
		"a@b (<theirs>) has been waiting; frozen by c@d (until <theirs>) until <ours> (until <theirs>)": problems.Waiting,
		"an item is unfinished; the queue is paused by c@d until <ours> (<theirs>)":                     problems.ItemWaiting,
		"an item is unfinished; the queue is paused by c@d (wait until <theirs> today)":                 problems.ItemWaiting,
		"last run (scheduled for <ours>) failed: no data for <theirs>":                                  problems.JobFailed,
		"the run scheduled for <ours> has not started: the run scheduled for <ours> is in progress":     problems.JobLate,
	} {
		const ours, theirs = "2026-03-01T03:00:00Z", "2020-01-01T00:00:00Z"
		got := ""
		for _, p := range withProblemTimes(strings.NewReplacer("<ours>", ours, "<theirs>", theirs).Replace(text), when) {
			got += p.Quote.Full
			if !p.On.IsZero() {
				got += "<ours>"
			}
		}
		require.Equal(t, text, strings.ReplaceAll(got, theirs, "<theirs>"))
	}
}
