package cli

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// A stalledService never responds to Inspect.
type stalledService struct{ service }

func (stalledService) Inspect(ctx context.Context, _ string) (recipes.Object, error) {
	<-ctx.Done()
	return recipes.Object{}, ctx.Err()
}

// TestHolderReadIsBounded checks that a failed read keeps the exit code and does not call the predecessor the holder.
func TestHolderReadIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &session{service: stalledService{}, client: &recipes.Client{}, sessionOptions: sessionOptions{timeout: time.Minute}}
		held := &recipes.HeldError{Name: "x", Holder: recipes.Owner{Program: "next", Host: "h", PID: 1}}
		explain := func() error {
			return s.explainHeld(t.Context(), holdOptions{names: []string{"x"}}, held, contended{errors.New("timeout")})
		}
		begun := time.Now()
		err := explain()
		require.Equal(t, holderTimeout, time.Since(begun))
		require.EqualError(t, err, `lock "x": timed out after 1m0s; blocked by next@h:1 (a holder or an earlier waiter)`)
		require.Equal(t, exitNotAcquired, exitCode(err))

		s.quiet = true // nothing is printed, so nothing is read
		require.Equal(t, exitNotAcquired, exitCode(explain()))
		require.Equal(t, holderTimeout, time.Since(begun))
	})
}

func TestListOwners(t *testing.T) {
	t.Parallel()
	var entries []recipes.Entry
	for i, want := range []string{
		"p@h:1", "p@h:1 and p@h:2", "p@h:1, p@h:2 and p@h:3", "p@h:1, p@h:2, p@h:3 and 1 other", "p@h:1, p@h:2, p@h:3 and 2 others",
	} {
		entries = append(entries, recipes.Entry{Kind: recipes.KindLock, Owner: recipes.Owner{Program: "p", Host: "h", PID: i + 1}})
		require.Equal(t, want, listOwners(entries))
	}
}
