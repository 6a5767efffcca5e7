package operate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestDeprecatedNames(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{recipes.ErrUnavailable, true},
		{recipes.ErrHeld, false},
		{&recipes.LostError{Reason: recipes.LostExpired}, true},
		{&recipes.LostError{Reason: recipes.LostBroken}, false},
		{&recipes.LostError{Reason: recipes.LostClosed}, false},
	} {
		require.Equal(t, c.want, Retryable(c.err), "%v", c.err)
		require.Equal(t, c.want, Passing(c.err), "%v", c.err)
	}
}
