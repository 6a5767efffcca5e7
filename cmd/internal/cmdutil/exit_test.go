package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/recipes"
)

func TestExitCode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want int
	}{
		{nil, 0},
		{&ExitError{Code: 7}, 7},
		{fmt.Errorf("wrapped: %w", UsageErrorf("bad")), ExitUsage},
		{&recipes.InvalidError{Field: "name", Problem: "is empty"}, ExitUsage},
		{&recipes.HeldError{Name: "x"}, ExitNotAcquired},
		{&recipes.LostError{Name: "x"}, ExitNotAcquired}, // a queue entry was lost
		{fmt.Errorf("x: %w", recipes.ErrDeadlock), ExitUsage},
		{&os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE}, 141},
		{fmt.Errorf("x: %w", recipes.ErrUnavailable), ExitUnavailable},
		{context.DeadlineExceeded, ExitUnavailable},
		{fmt.Errorf("x: %w", recipes.ErrDenied), ExitDenied},
		{&interrupt.Error{Signal: syscall.SIGTERM}, 143},
		{errors.New("else"), ExitInternal},
	} {
		require.Equal(t, c.want, ExitCode(c.err), "%v", c.err)
	}
}
