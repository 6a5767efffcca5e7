package etcd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReaperAllowsForAFastClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, 5*time.Second, expiry{Until: time.Now().UnixMilli()}.untilOverdue(time.Now()))
	})
}
