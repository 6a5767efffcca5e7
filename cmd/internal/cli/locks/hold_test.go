package locks

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestHoldParsesNamesAndCommand(t *testing.T) {
	t.Parallel()
	noFlags := func(string) bool { return false }
	o := holdOptions{}
	require.NoError(t, o.parse([]string{"x", "cmd", "-v"}, 1, noFlags))
	require.Equal(t, []string{"cmd", "-v"}, o.Command)
	require.Equal(t, "hold", o.Subcommand)
	require.NoError(t, o.parse([]string{"x"}, -1, noFlags))
	require.Empty(t, o.Command)
	require.Error(t, o.parse([]string{"x", "cmd"}, -1, noFlags))
	require.NoError(t, o.parse([]string{"y", "x", "cmd"}, 2, noFlags))
	require.Equal(t, []string{"x", "y"}, o.Names)
	require.Equal(t, `locks "x", "y"`, o.what())
	require.Equal(t, []string{"cmd"}, o.Command)
	require.Error(t, o.parse([]string{"x", "y", "x", "cmd"}, 3, noFlags))
	require.Error(t, o.parse([]string{"x", "y"}, 2, noFlags))
	require.Error(t, o.parse([]string{"x", "y"}, -1, noFlags))
	require.Error(t, o.parse([]string{"cmd"}, 0, noFlags))
	require.Error(t, o.parse([]string{"x"}, 1, noFlags))
}

func TestLocksEnv(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("x", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)
	token := statejson.Token(hold.Token())
	require.Equal(t, []string{"LOCKCTL_NAMES=x", "LOCKCTL_TOKENS=" + token, "LOCKCTL_NAME=x", "LOCKCTL_TOKEN=" + token},
		locksEnv(backend.Locks{Holds: []backend.Hold{hold}}))
	require.Equal(t, []string{"LOCKCTL_NAMES=x\nx", "LOCKCTL_TOKENS=" + token + "\n" + token},
		locksEnv(backend.Locks{Holds: []backend.Hold{hold, hold}}))
}
