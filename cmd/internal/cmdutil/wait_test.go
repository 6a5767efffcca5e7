package cmdutil

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// An outage while waiting does not imply that another owner holds the lock.
func TestWaitReportsOutageAsUnavailable(t *testing.T) {
	t.Parallel()
	_, err := Wait(t.Context(), 0, `lock "x"`, func(context.Context) (any, error) {
		return nil, &recipes.LostError{Name: "x", Reason: recipes.LostExpired, Err: errors.New("cut")}
	})
	require.Equal(t, ExitUnavailable, ExitCode(err))
	require.ErrorContains(t, err, `lock "x": queue entry lost: not renewed`)
}

// The message must not assume that the entry was still waiting.
func TestQueueEntryLostNamesOneOfSeveralLocks(t *testing.T) {
	t.Parallel()
	err := QueueEntryLost(`locks "a", "b"`, &recipes.LostError{Name: "a", Reason: recipes.LostBroken, By: recipes.Owner{Program: "ann"}, Why: "test"})
	require.EqualError(t, err, `locks "a", "b": the queue entry for lock "a" was removed by ann: test`)
	require.Equal(t, ExitNotAcquired, ExitCode(err))
}

func TestOutage(t *testing.T) {
	t.Parallel()
	outage := func(cause error) error {
		return fmt.Errorf("lock %q: %w", "backend unavailable: x", errdetail.Errorf(recipes.ErrUnavailable, "%w", cause))
	}
	full := outage(fmt.Errorf("disk full: %w", context.DeadlineExceeded))
	require.Equal(t, "disk full", Outage(full), "the name is not mistaken for the cause")
	require.Equal(t, "disk full", Outage(errors.Join(errdetail.Errorf(recipes.ErrConflict, "other"), &recipes.LostError{Err: full})))
	require.Empty(t, Outage(outage(context.DeadlineExceeded)))
	require.Empty(t, Outage(recipes.ErrUnavailable))
}
