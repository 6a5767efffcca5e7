package explain

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

func TestLimitConflict(t *testing.T) {
	t.Parallel()
	err := LimitConflict("a b", fmt.Errorf("%w: %w", recipes.ErrConflict, &errdetail.MismatchError{Stored: 2, Requested: 3}))
	require.EqualError(t, err, `semaphore "a b" has limit 2, not 3; change it with: lockctl semaphore NAME 3`)
	require.Equal(t, cmdutil.ExitUsage, cmdutil.ExitCode(err))
	other := errors.New("malformed")
	require.Equal(t, other, LimitConflict("a", other))
}
