package job_test

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes/memory"
)

func panicAtDepth(depth int) error {
	if depth == 0 {
		panic("bad row")
	}
	return panicAtDepth(depth - 1)
}

// TestFailuresAreRecordedAndLogged is not parallel, because it redirects the default logger.
func TestFailuresAreRecordedAndLogged(t *testing.T) {
	defer log.SetOutput(log.Writer())
	fail, ignore := func() error { return errors.New("no disk") }, func(job.Event) {}
	for name, c := range map[string]struct {
		work           func() error
		notify         func(job.Event)
		logged, output string
	}{
		"Success":  {func() error { return nil }, nil, `^$`, `^$`},
		"Error":    {fail, nil, `^(.*ERROR job run failed.*report.*no disk"\n){2}$`, `^$`},
		"Notified": {fail, ignore, `^$`, `^$`},
		"Panic":    {func() error { return panicAtDepth(200) }, ignore, `^(.*bad row.*panicAtDepth.*\n){2}$`, `^\S+panicAtDepth\n.*failure_test.go:\d+\n`},
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged strings.Builder
			log.SetOutput(&logged)
			client, err := memory.Open(memory.NewServer(), nil)
			require.NoError(t, err)
			defer client.Close()
			j, err := job.New(client, "report", &job.Options{Every: time.Minute, Notify: c.notify})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
			defer cancel()
			require.ErrorIs(t, j.Run(ctx, func(context.Context, *job.Run) error { return c.work() }), context.DeadlineExceeded)
			s, err := j.State(t.Context())
			require.NoError(t, err)
			require.Len(t, s.Recent(), 2, name)
			require.Regexp(t, c.output, s.Recent()[0].Output, name)
			require.LessOrEqual(t, len(s.Recent()[0].Output), 2<<10, name)
			require.Regexp(t, c.logged, logged.String(), name)
		})
	}
}
