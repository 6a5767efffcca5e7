package zk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPaceFollowsFastestServer(t *testing.T) {
	for fastest, want := range map[time.Duration]time.Duration{0: 2 * time.Second, 3 * time.Second: 14 * time.Second, time.Hour: maxPaceWait} {
		synctest.Test(t, func(t *testing.T) {
			p := newPace()
			defer time.AfterFunc(fastest, p.finish).Stop()
			require.NoError(t, p.awaitOverdue(t.Context()))
			require.Equal(t, want, time.Since(p.start))
		})
	}
}
