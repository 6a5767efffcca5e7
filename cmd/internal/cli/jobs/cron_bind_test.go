package jobs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/crontab"
)

func parseLines(text string) (lines []cronJob) {
	for _, e := range crontab.Parse(text, false).Entries {
		line := cronJob{Entry: e, derivedName: e.Name}
		line.options.Name = e.Name
		lines = append(lines, line)
	}
	return lines
}

// bindings describes the job of each line: "own", the line of old that it continues, or "wait".
func bindings(b *binder, old []cronJob) string {
	b.bind()
	var words []string
	for i, name := range b.jobs {
		word := "own"
		for _, o := range old {
			if o.options.Name == name {
				word = fmt.Sprint(o.Line)
			}
		}
		if b.waiting[i] {
			word = "wait"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func TestReloadedLineKeepsItsJob(t *testing.T) {
	t.Parallel()
	old := parseLines("@daily bill eu\n@daily bill us\n@hourly sync")
	for text, want := range map[string]string{
		"@daily bill us -v\n@daily bill eu -v":   "2 1",
		"@daily bill asia\n@daily bill us -v":    "1 2",
		"@daily bill eu\n@daily bill eu -v":      "1 2",
		"@hourly timeout 1h sync":                "3",
		"@weekly sync -v":                        "3",
		"@weekly clean":                          "own",
		"@hourly sync\n@hourly sync -v":          "3 own",
		"# lockctl: name=other\n@hourly sync -v": "own",
	} {
		b := &binder{lines: parseLines(text), previous: map[string]cronJob{}, stored: map[string]storedJob{}}
		for _, line := range old {
			b.previous[line.options.Name] = line
			b.stored[line.options.Name] = storedJob{schedule: line.Schedule, sessions: []string{"self"}}
		}
		require.Equal(t, want, bindings(b, old), text)
	}
}

func TestRestartedLineKeepsItsJob(t *testing.T) {
	t.Parallel()
	old := parseLines("@daily bill\n@hourly sync")
	for name, c := range map[string]struct {
		text                                                  string
		running, foreign, impatient, otherVariables, justLeft bool
		want                                                  string
	}{
		"old process has exited":   {text: "0 0 * * * bill -v", want: "1"},
		"old process shares a job": {text: "@weekly bill -v\n@hourly sync", running: true, want: "1 2"},
		"update or application":    {text: "@daily bill -v", running: true, want: "wait"},
		"no update takes so long":  {text: "@daily bill -v", running: true, impatient: true, want: "own"},
		"old process restarts":     {text: "@daily bill -v", justLeft: true, want: "wait"},
		"wrapper added":            {text: "@daily timeout 60 /bin/bill\n@hourly sync", running: true, want: "1 2"},
		"other variables":          {text: "@weekly bill -v\n@hourly sync", running: true, otherVariables: true, want: "own 2"},
		"variables and a flag":     {text: "@daily bill -v\n@hourly sync", running: true, otherVariables: true, want: "wait 2"},
		"other path":               {text: "@daily bill -v", running: true, foreign: true, want: "own"},
		"other program":            {text: "@daily clean", running: true, want: "own"},
		"other schedule":           {text: "@weekly bill -v", running: true, want: "own"},
	} {
		b := &binder{lines: parseLines(c.text), stored: map[string]storedJob{}, patient: !c.impatient}
		for _, line := range old {
			s := storedJob{schedule: line.Schedule, foreign: c.foreign, otherVariables: c.otherVariables, justLeft: c.justLeft}
			if c.running {
				s.sessions = []string{"old"}
			}
			b.stored[line.options.Name] = s
		}
		require.Equal(t, c.want, bindings(b, old), name)
	}
}

func TestLineWithoutItsWrapperKeepsItsJob(t *testing.T) {
	t.Parallel()
	old := parseLines("@daily timeout 60 bill")
	b := &binder{lines: parseLines("@daily bill"), stored: map[string]storedJob{old[0].Name: {schedule: "@daily"}}}
	require.Equal(t, "1", bindings(b, old))
}

func TestExistingJobIsNotTakenForAnEdit(t *testing.T) {
	t.Parallel()
	lines := parseLines("@daily bill shop\n@daily bill blog")
	b := &binder{lines: lines[1:], patient: true, stored: map[string]storedJob{
		lines[0].Name: {schedule: "@daily", sessions: []string{"shop"}}, lines[1].Name: {schedule: "@daily"},
	}}
	require.Equal(t, "2", bindings(b, lines))
}

func TestAliases(t *testing.T) {
	t.Parallel()
	lines := parseLines("@daily bill\n@weekly invoice")
	original, aliases := lines[0].Name, []string{lines[1].Name}
	stored := map[string]storedJob{original: {schedule: "@daily", aliases: aliases}}
	b := &binder{lines: lines[1:], stored: stored}
	require.Equal(t, "1", bindings(b, lines))
	require.Equal(t, aliases, b.aliases(original, nil))

	b = &binder{lines: lines, stored: stored}
	require.Equal(t, "1 2", bindings(b, lines), "two lines must not share a job")
	require.Empty(t, b.aliases(original, aliases))
}

func TestOnlyAnotherApplicationYields(t *testing.T) {
	t.Parallel()
	first := crontabIdentity{Started: time.Unix(1, 0), Path: pathDigest("/srv/shop/releases/20260301120000/crontab")}.loaded("shop", "1")
	for path, atOnce := range map[string]bool{"/srv/shop/releases/20260302090000/crontab": false, "/srv/blog/releases/20260301120000/crontab": true} {
		second := crontabIdentity{Started: time.Unix(2, 0), Path: pathDigest(path)}.loaded("blog", "2")
		require.False(t, second.related(first))
		require.Equal(t, atOnce, second.yieldsTo(first, updateTimeout-time.Second))
		require.True(t, second.yieldsTo(first, updateTimeout))
		require.False(t, first.yieldsTo(second, updateTimeout))
		require.True(t, second.related(first.loaded("blog", "2").loaded("blog", "3")))
	}
}

func TestHalfWrittenCrontabIsNotLoaded(t *testing.T) {
	t.Parallel()
	w := crontabWatch{loaded: crontabRead{text: "old"}}
	for _, text := range []string{"old", "old", "n", "new"} {
		require.False(t, w.changed(crontabRead{text: text}))
	}
	require.True(t, w.changed(crontabRead{text: "new"}))
}
