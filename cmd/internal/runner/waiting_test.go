package runner

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestWaitIsReportedAtMostOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines := make(chan string, 10)
		trace := (&waitReporter{log: func(format string, args ...any) { lines <- fmt.Sprintf(format, args...) }}).trace()
		holder := recipes.Entry{Kind: recipes.KindMutex, Owner: recipes.Owner{Program: "deploy.sh", Host: "build-2", Label: "release 1.14.2"}}
		lock := recipes.Object{Entries: []recipes.Entry{holder}, Holding: 1, HeldSince: time.Now().Add(-4 * time.Minute)}
		blocked := func(position int) {
			trace.Blocked(t.Context(), recipes.WaitInfo{Name: "deploy", Position: position, Lock: lock, Estimate: 9 * time.Minute})
		}
		blocked(13)
		require.Equal(t, "waiting for deploy: 13th in line; held by deploy.sh@build-2 (release 1.14.2) for 4m; about 9m to go", <-lines)
		blocked(12)
		blocked(3)
		start := time.Now()
		require.Equal(t, "waiting for deploy: 3rd in line; held by deploy.sh@build-2 (release 1.14.2) for 5m; about 8m to go", <-lines)
		require.Equal(t, time.Minute, time.Since(start))
		blocked(1)
		trace.Granted(t.Context(), recipes.HoldInfo{})
		time.Sleep(time.Hour)
		require.Empty(t, lines)
	})
}
