package testserver

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func script(text string, ready error) Spec {
	return Spec{
		Name: "script", Stop: syscall.SIGTERM,
		Command: func() *exec.Cmd { return exec.Command("sh", "-c", text) },
		Ready:   func() error { return ready },
	}
}

func TestCloseReleasesEverythingInReverseOrder(t *testing.T) {
	t.Parallel()
	scope := &Scope{Dir: t.TempDir()}
	home, err := scope.NewHome("nobody")
	require.NoError(t, err)
	var server *Server
	scope.Defer(func() error {
		require.False(t, server.Running())
		require.DirExists(t, home.Dir)
		return errors.New("failed")
	})
	server, err = scope.Start(script("exec sleep 600", nil))
	require.NoError(t, err)
	require.True(t, server.Running())
	require.EqualError(t, scope.Close(), "failed")
	require.NoDirExists(t, home.Dir)
	require.NoError(t, scope.Close())
}

func TestEarlyExitIsReportedWithOutput(t *testing.T) {
	t.Parallel()
	_, err := NewScope(t).Start(script("echo port in use >&2", errors.New("refused")))
	require.EqualError(t, err, "script exited unexpectedly:\nport in use\n")
}

func TestOnlyUnselectedProgramsCountAsNotInstalled(t *testing.T) {
	const variable = "TEST_SELECTED_PROGRAM"
	self, err := os.Executable()
	require.NoError(t, err)
	missing := t.TempDir() + "/server"

	t.Setenv(variable, "")
	_, err = Locate(variable, missing)
	require.Equal(t, NotInstalledError("server is not installed"), err)
	path, err := Locate(variable, missing, self)
	require.NoError(t, err)
	require.Equal(t, self, path)

	t.Setenv(variable, missing)
	_, err = Locate(variable, self)
	require.ErrorContains(t, err, variable+" does not name a server program")
	require.False(t, errors.As(err, new(NotInstalledError)))

	t.Setenv(variable, self)
	path, err = Locate(variable, "sh")
	require.NoError(t, err)
	require.Equal(t, self, path)
}
