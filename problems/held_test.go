package problems

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestDurationsAreOnlyReportedIfKnown(t *testing.T) {
	t.Parallel()
	var unknown time.Time
	old, recent, now := start.Add(-5*time.Hour), start.Add(-time.Minute), start
	a, b := entry("1", ann, old), entry("2", bob, old)
	held := Rule{ID: "r", When: Held, LongerThan: time.Hour, Kinds: []recipes.Kind{recipes.KindLock, recipes.KindElection}}
	waiting := Rule{ID: "r", When: Waiting, LongerThan: time.Hour}
	for name, tc := range map[string]struct {
		rule     Rule
		entries  []recipes.Entry
		acquired []time.Time
		text     string // "" if there is no problem
		since    time.Time
	}{
		"just acquired after a long wait": {held, []recipes.Entry{a}, []time.Time{recent}, "", unknown},
		"a long hold":                     {held, []recipes.Entry{a}, []time.Time{old}, "held for more than 1h by ann@a", old},
		"the older of two holders":        {held, []recipes.Entry{a, b}, []time.Time{recent, old}, "held for more than 1h by bob@b", old},
		"a leader that was just elected":  {held, []recipes.Entry{asLeader(a)}, []time.Time{unknown}, "", unknown},
		"an unrecorded, recent request":   {held, []recipes.Entry{entry("1", ann, recent)}, []time.Time{unknown}, "", unknown},
		"an unrecorded, old request": {
			held, []recipes.Entry{a}, []time.Time{unknown},
			"held for an unknown time by ann@a, which requested the lock more than 1h ago", unknown,
		},
		"a long hold behind a holder without times": {
			held, []recipes.Entry{{ID: "0"}, b}, []time.Time{unknown, old}, "held for more than 1h by bob@b", old,
		},
		"a long wait behind a waiter without times": {
			waiting, []recipes.Entry{a, {ID: "0"}, b}, []time.Time{old}, "bob@b has been waiting for more than 1h; held by ann@a", old,
		},
	} {
		o := recipes.Object{Kind: tc.entries[0].Kind, Name: "x", Entries: tc.entries, Holding: len(tc.acquired), HoldingSince: tc.acquired}
		if o.Kind == "" {
			o.Kind = recipes.KindLock
		}
		m := NewMonitor([]Rule{tc.rule})
		m.Object(etcd, o, false, now)
		found := Evaluate([]Rule{tc.rule}, etcd, []recipes.Object{o}, now)
		require.Equal(t, found, m.Problems(), name)
		if tc.text == "" {
			require.Empty(t, found, name)
			continue
		}
		require.Equal(t, []string{"r x: " + tc.text}, texts(found), name)
		require.Equal(t, tc.since, found[0].Since, name)
	}
}
