package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestInLine has what ends a wait in line be waited out, or not.
func TestInLine(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = null.Close() })

	refused := fmt.Errorf("no space: %w", recipes.ErrUnavailable)
	away := &recipes.LostError{Name: "x", Reason: recipes.LostExpired, Err: recipes.ErrUnavailable}
	broken := &recipes.LostError{Name: "x", Reason: recipes.LostBroken, By: recipes.Owner{Program: "ann"}, Why: "test"}
	for name, c := range map[string]struct {
		outcomes []error // of one wait after the other; the last is repeated
		timeout  time.Duration
		want     int    // exit code
		text     string // of the error
	}{
		"refused at first":  {outcomes: []error{refused, nil}, want: exitUnavailable, text: "no space"},
		"away":              {outcomes: []error{away, refused, nil}, want: exitOK},
		"away for too long": {outcomes: []error{away}, timeout: time.Second, want: exitUnavailable, text: `lock "x": timed out after 1s because the backend is unreachable`},
		"broken":            {outcomes: []error{broken, nil}, want: exitNotAcquired, text: `lock "x": removed from the wait queue by ann: test`},
		"broken later":      {outcomes: []error{away, broken, nil}, want: exitNotAcquired, text: "removed from the wait queue by ann"},
		"denied later":      {outcomes: []error{away, recipes.ErrDenied}, want: exitDenied, text: "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &session{app: &app{Process: Process{Stderr: null}}, service: client, client: client, sessionOptions: sessionOptions{timeout: c.timeout}}
			tries := 0
			_, err := inLine(t.Context(), s, `lock "x"`, func(context.Context) (any, error) {
				tries++
				return nil, c.outcomes[min(tries, len(c.outcomes))-1]
			})
			require.Equal(t, c.want, exitCode(err), "%v", err)
			if c.text != "" {
				require.ErrorContains(t, err, c.text)
			}
		})
	}
}

// TestLostWhileTrying has the service go away while a lock is tried, which doesn't say that
// someone else has it.
func TestLostWhileTrying(t *testing.T) {
	t.Parallel()
	_, err := within(t.Context(), 0, `lock "x"`, func(context.Context) (any, error) {
		return nil, &recipes.LostError{Name: "x", Reason: recipes.LostExpired, Err: errors.New("cut")}
	})
	require.Equal(t, exitUnavailable, exitCode(err))
	require.ErrorContains(t, err, `lock "x": queue entry lost: not renewed`)
}

// TestRemovedWhileWaitingForSeveral checks that the message does not assume that the entry was a waiter.
func TestRemovedWhileWaitingForSeveral(t *testing.T) {
	t.Parallel()
	o := holdOptions{names: []string{"a", "b"}}
	err := placeLost(o.what(), &recipes.LostError{Name: "a", Reason: recipes.LostBroken, By: recipes.Owner{Program: "ann"}, Why: "test"})
	require.EqualError(t, err, `locks "a", "b": the queue entry for lock "a" was removed by ann: test`)
	require.Equal(t, exitNotAcquired, exitCode(err))
}
