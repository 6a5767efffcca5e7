package jobs

import (
	"os/user"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyRootSwitchesUsers(t *testing.T) {
	t.Parallel()
	web := &user.User{Username: "web", Uid: "33", Gid: "33"}
	_, err := credential(web, 1000)
	require.ErrorContains(t, err, `cannot run a command as user "web"`)
	same, err := credential(web, 33)
	require.NoError(t, err)
	require.Nil(t, same)
}

func TestUserColumnIsNotTakenForCommand(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"root ls", "no-such-user cd /; ls", "root\t[ -x a ] && a", "root -n cd /; ls", "root >log; ls"} {
		require.ErrorContains(t, checkNoUserColumn(command, cronPath), "--user-column", command)
	}
	for _, command := range []string{"ls /", "cd /; ls", "/bin/root a", "A=1 ls", "missing --all", "missing >log"} {
		require.NoError(t, checkNoUserColumn(command, cronPath), command)
	}
}
