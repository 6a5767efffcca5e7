package zk

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// TestBusyOnceFitsSmallSession checks that the locks that a Once keeps for its next batch do not make it reject keys.
func TestBusyOnceFitsSmallSession(t *testing.T) {
	t.Parallel()
	root := rootFor(t)
	c := dial(t, urlFor(zkserver.Start(t, 1), root)+fmt.Sprint("?max-session-bytes=", 3*entrySize(root, "pay")), nil)
	once, err := recipes.NewOnce[string](c, "pay", nil)
	require.NoError(t, err)
	for i, size := range append([]int{10 << 10}, make([]int, 12)...) {
		_, err := once.Do(testCtx(t), fmt.Sprint(i), func(context.Context, *recipes.Hold) (string, error) {
			return strings.Repeat("x", size), nil
		})
		require.NoError(t, err, "key %d", i)
	}
}

func TestUnansweredReadIsNoEmptyRegister(t *testing.T) {
	t.Parallel()
	require.Nil(t, childless(existsRequests([]string{"/unanswered"})))
}
