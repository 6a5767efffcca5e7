package runner

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandsThatPassTheEnvironmentToAnotherUser(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		"su,app,-c,./report":                                 true,
		"/usr/sbin/runuser,-u,app,--,./report":               true,
		"nice,-n,5,env,A=b,gosu,app,./report":                true,
		"setpriv,--reuid=1000,./report":                      true,
		"sh,-c,cd /srv && exec su-exec app ./report":         true,
		"timeout,5,bash,-eu,-c,if x; then A=b runuser a; fi": true,
		"sh,-c,./prepare\n'su' app":                          true,

		"./report,su":                        false,
		"setpriv,--no-new-privs,./report":    false,
		"chroot,/srv,./report":               false,
		"sudo,--preserve-env=A,./report":     false,
		"sh,-c,echo su; ./sum && ./runuser2": false,
		"sh":                                 false,
	} {
		require.Equal(t, want, passesEnvToOtherUser(strings.Split(command, ",")), command)
	}
}

func TestEnvironmentWithoutCredentials(t *testing.T) {
	t.Parallel()
	require.Equal(t, []string{
		"PATH=/bin", "LOCKCTL_BACKEND=prod=etcd://ann@a:1,b:1/locks?ttl=5s", "LOCKCTL_RECORD=postgres://ann@db/history",
		"LOCKCTL_ACT_BACKEND=redis://cache?db=1&password-file=/run/p", "LOCKCTL_CONSOLE=http://locks",
	}, withoutCredentials([]string{
		"PATH=/bin", "LOCKCTL_PASSWORD=secret", "LOCKCTL_SENTINEL_PASSWORD=secret", "LOCKCTL_CONSOLE_TOKEN=secret", "LOCKCTL_WEBHOOK=https://h/secret",
		"LOCKCTL_WEBHOOK_SECRET=secret", "LOCKCTL_BACKEND=prod=etcd://ann:sec%40ret@a:1,b:1/locks?ttl=5s",
		"LOCKCTL_RECORD=postgres://ann@db/history?password=secret&sslpassword=secret",
		"LOCKCTL_ACT_BACKEND=redis://:secret@cache?db=1&Password=secret&password-file=/run/p", "LOCKCTL_CONSOLE=http://locks",
		"PGPASSWORD=secret",
	}, "postgres"))
	require.Len(t, withoutCredentials([]string{"PGPASSWORD=secret"}, "etcd"), 1)
}
