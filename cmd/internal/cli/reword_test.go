package cli

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

func TestLimitConflict(t *testing.T) {
	t.Parallel()
	err := limitConflict("a b", fmt.Errorf("%w: the limit is 2, not 3", recipes.ErrConflict))
	require.EqualError(t, err, `semaphore "a b" has limit 2, not 3; change it with: lockctl semaphore NAME 3`)
	require.Equal(t, cmdutil.ExitUsage, cmdutil.ExitCode(err))
	other := errors.New("malformed")
	require.Equal(t, other, limitConflict("a", other))
}

func TestConsoleWithoutHistory(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "This console does not record history. To enable history, start it with --record.", http.StatusNotFound)
	}))
	defer server.Close()
	code, _, stderr := run(t, nil, "history", "--record", server.URL)
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Equal(t, "lockctl: the console at "+server.URL+" does not record history; start it with --record\n", stderr)
}
