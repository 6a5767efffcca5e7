package cli

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/supervise"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func TestLimitConflict(t *testing.T) {
	t.Parallel()
	err := limitConflict("a b", fmt.Errorf("%w: the limit is 2, not 3", recipes.ErrConflict))
	require.EqualError(t, err, `semaphore "a b" has limit 2, not 3; change it with: lockctl semaphore NAME 3`)
	require.Equal(t, exitUsage, exitCode(err))
	other := errors.New("malformed")
	require.Equal(t, other, limitConflict("a", other))
}

func TestLossOnLeaseStore(t *testing.T) {
	t.Parallel()
	lost := &exit{exitLost, &recipes.LostError{Name: "x"}}
	err := (&session{}).rewordError(lost)
	require.EqualError(t, err, `lock "x" lost: the lease no longer exists (it was broken or has expired)`)
	require.Equal(t, exitLost, exitCode(err))
	require.Same(t, lost, (&session{client: &recipes.Client{}}).rewordError(lost))
}

func TestExplainMaxHold(t *testing.T) {
	t.Parallel()
	note, deadline := supervise.ErrExpiring.Error(), forever{}.Deadline()
	require.Equal(t, "--max-hold is about to be reached", lease{Lease: forever{}, maxHoldAt: deadline}.explain(note))
	require.Equal(t, note, lease{Lease: forever{}, maxHoldAt: deadline.Add(time.Hour)}.explain(note), "a renewal was missed")
	require.Equal(t, note, lease{Lease: forever{}}.explain(note))
}

func TestLeasedText(t *testing.T) {
	t.Parallel()
	require.Equal(t, "0", leasedText(ratelimit.State{}))
	require.Equal(t, "73 (2 processes)", leasedText(ratelimit.State{Processes: []ratelimit.Process{{Out: 70}, {Out: 3}}}))
}

func TestConsoleWithoutHistory(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "This console does not record history. To enable history, start it with --record.", http.StatusNotFound)
	}))
	defer server.Close()
	code, _, errs := run(t, nil, "history", "--record", server.URL)
	require.Equal(t, exitUsage, code)
	require.Equal(t, "lockctl: the console at "+server.URL+" does not record history; start it with --record\n", errs)
}
