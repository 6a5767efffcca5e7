package ui

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/livetest"
	"github.com/lockctl/lockctl/recipes"
)

// textOf returns markup without its tags.
func textOf(html string) string {
	return strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(html, " ")), " ")
}

func TestLeaseStoresHaveUnknownWaiters(t *testing.T) {
	t.Parallel()
	election := detailModel{Backend: live.Backend{Leases: true}, objectView: objectView{Object: recipes.Object{Kind: recipes.KindElection}}}
	require.Contains(t, election.describeWaiters(nil).plain(), "The other candidates are unknown")
	mixed := live.Totals{Counts: live.Counts{Waiting: 3}, Leases: true}
	require.Contains(t, textOf(string(render(summaryStrip(Site{}, mixed)))), "Lock waiters at least 3")
}

func TestSuffix(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"jobs/daily":                       "",
		"reports/monthly/step-01":          "/step-01",
		"etl/warehouse/load-42":            "/load-42",
		"deploy/production":                "/production",
		"0b5b36d6e5f94d6c8b3f":             "4d6c8b3f",
		"reports/monthly/année":            "",
		strings.Repeat("x", 200) + "/last": "/last",
	} {
		require.Equal(t, want, newText(name).suffix())
	}
}

func TestNameDistance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b     string
		distance int
		near     bool
	}{
		{"deploy/production", "deploy/production", 0, true},
		{"deploy/prodution", "deploy/production", 1, true},
		{"deploy/brodukion", "deploy/production", 3, true},
		{"jobs", "jobs/daily", 7, true},
		{"a", "b", 1, true},
		{"a", "abc", 0, false},
		{"deploy/staging", "deploy/production", 0, false},
		{"", "abc", 0, false},
	} {
		distance, near := nameDistance(c.a, c.b)
		require.Equal(t, c.near, near, "%s %s", c.a, c.b)
		back, _ := nameDistance(c.b, c.a)
		require.Equal(t, distance, back)
		if near {
			require.Equal(t, c.distance, distance, "%s %s", c.a, c.b)
		}
	}
}

func TestBarSegmentsAndMeterMarks(t *testing.T) {
	t.Parallel()
	require.Equal(t, []barSegment{{"a", "0", "25", "a"}, {"c", "25", "75", "c"}}, barSegments([]string{"a", "b", "c"}, []int{1, 0, 3}))
	require.Empty(t, barSegments([]string{"a"}, []int{0}))
	require.Equal(t, []bool{true, true, false}, meter{2, 3}.marks())
	require.Equal(t, []bool{true}, meter{5, 1}.marks(), "the value can exceed a limit that was lowered")
	require.Nil(t, meter{5, 100}.marks())
	require.Nil(t, meter{}.marks())
}

func TestTimelineMergesShortHoldsButKeepsBrokenOnes(t *testing.T) {
	t.Parallel()
	var holds []recipes.HoldRecord
	for i := range 5000 {
		at := livetest.Noon.Add(time.Duration(5000-i) * 100 * time.Millisecond)
		h := recipes.HoldRecord{Since: at, Granted: recipes.Moment{At: at.Add(50 * time.Millisecond)}, Ended: recipes.Moment{At: at.Add(150 * time.Millisecond)}, End: recipes.EndReleased}
		if i == 2500 {
			h.End = recipes.EndBroken
		}
		holds = append(holds, h)
	}
	chart := newTimeline(Site{}, history.Period{From: livetest.Noon, Until: livetest.Noon.Add(time.Hour)}, livetest.Noon.Add(time.Hour)).addTrack("busy", "")
	chart.drawHolds(holds)
	classes := map[string]int{}
	for _, bar := range chart.Bars {
		classes[bar.Class]++
	}
	require.Equal(t, 1, classes["failed"])
	require.Less(t, len(chart.Bars), 50)
	require.Less(t, chart.Height, 150)
}

func TestAcknowledgementInHistory(t *testing.T) {
	t.Parallel()
	a := recipes.Act{Do: recipes.ActAcknowledge, Before: "causes 1", After: "2026-03-01T03:00:00Z", Reason: "known"}
	details := newAuditEntryView(a).Details
	require.Equal(t, "until ; reason: known", details.plain())
	require.Equal(t, a.After, details[1].On.Format(time.RFC3339), "the browser shows the time in the user's zone")
}
