package serve

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestBrowserAddress(t *testing.T) {
	t.Parallel()
	for listen, want := range map[string]string{":0": "localhost", "0.0.0.0:0": "localhost", "127.0.0.1:0": "127.0.0.1"} {
		listener, err := net.Listen("tcp", listen)
		require.NoError(t, err)
		host, port, err := net.SplitHostPort(browserAddress(listener.Addr()))
		require.NoError(t, err)
		require.Equal(t, want, host)
		require.Equal(t, port, strconv.Itoa(listener.Addr().(*net.TCPAddr).Port))
		require.NoError(t, listener.Close())
	}
}

func TestConsoleNames(t *testing.T) {
	t.Parallel()
	var warnings []string
	names := func(urls ...string) []string {
		backends, err := backend.ParseList(&cmdutil.Env{}, urls, false, "", "")
		require.NoError(t, err)
		return consoleNames(backends, func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) })
	}
	require.Equal(t, []string{"etcd a:1", "etcd a:1 (2)", "zk b:2"}, names("etcd://a:1,c:3", "etcd://a:1/other", "zk://b:2/root?ttl=4s"))
	require.Equal(t, []string{"sqlite a.db", "sqlite b.db", "sqlite " + strings.Repeat("ä", 21)},
		names("sqlite:/var/a.db", "sqlite:b.db?ttl=4s", "sqlite:/var/"+strings.Repeat("ä", 30)))
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], `etcd://a:1/other is shown as "etcd a:1 (2)"`)
}

func TestAnonymousCallersNeedAFlag(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		o    ConsoleOptions
		want string // "" if the options are valid
	}{
		{ConsoleOptions{Listen: ConsoleAddress, AllowChanges: true, LockAPI: true, ShowValues: true}, ""},
		{ConsoleOptions{Listen: ":8700"}, "or accept that with --allow-anonymous"},
		{ConsoleOptions{Listen: "10.0.0.7:8700", ShowValues: true}, "or accept that with --allow-anonymous"},
		{ConsoleOptions{Listen: ":8700", AllowAnonymous: true, ShowValues: true}, ""},
		{ConsoleOptions{Listen: ":8700", AllowAnonymous: true, AllowChanges: true}, "--allow-changes requires a loopback address"},
		{ConsoleOptions{Listen: ":8700", AllowAnonymous: true, LockAPI: true}, "--lock-api requires API tokens"},
		{ConsoleOptions{Listen: ":8700", AccessFile: "access.yml", LockAPI: true}, ""},
		{ConsoleOptions{Listen: ":8700", AccessFile: "access.yml", ShowValues: true}, "either --show-values or --access"},
		{ConsoleOptions{Listen: ":8700", AccessFile: "access.yml", AllowAnonymous: true}, "either --allow-anonymous or --access"},
	} {
		if err := checkAnonymous(tc.o); tc.want == "" {
			require.NoError(t, err, "%+v", tc.o)
		} else {
			require.ErrorContains(t, err, tc.want, "%+v", tc.o)
		}
	}
}
