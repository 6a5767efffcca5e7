package locks

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// A stalledClient never responds to Inspect.
type stalledClient struct{ backend.Client }

func (stalledClient) Inspect(ctx context.Context, _ string) (recipes.Object, error) {
	<-ctx.Done()
	return recipes.Object{}, ctx.Err()
}

// TestHolderReadIsBounded checks that a failed read keeps the exit code and does not call the predecessor the holder.
func TestHolderReadIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		etcd, _ := backend.Parse("etcd://h")
		r := &runner.Runner{Conn: &backend.Conn{Backend: etcd, Client: stalledClient{}}, Options: runner.Options{Timeout: time.Minute}}
		held := &recipes.HeldError{Name: "x", Holder: recipes.Owner{Program: "next", Host: "h", PID: 1}}
		attempt := func() error {
			return explainHeld(t.Context(), r, holdOptions{LockOptions: backend.LockOptions{Names: []string{"x"}}}, held, cmdutil.Contendedf("timeout"))
		}
		start := time.Now()
		err := attempt()
		require.Equal(t, explain.HolderTimeout, time.Since(start))
		require.EqualError(t, err, `lock "x": timed out after 1m0s; blocked by next@h:1 (a holder or an earlier waiter)`)
		require.Equal(t, cmdutil.ExitNotAcquired, cmdutil.ExitCode(err))

		r.Quiet = true // nothing is printed, so nothing is read
		require.Equal(t, cmdutil.ExitNotAcquired, cmdutil.ExitCode(attempt()))
		require.Equal(t, explain.HolderTimeout, time.Since(start))
	})
}
