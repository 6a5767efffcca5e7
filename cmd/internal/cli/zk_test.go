package cli

import (
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/kdcserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// TestZooKeeper runs the scripts that every coordination store must pass. The short run covers only the driver's
// handling of names, sessions and stored data, because package recipetest covers the recipes.
func TestZooKeeper(t *testing.T) {
	t.Parallel()
	server := zkserver.Start(t, 1)
	quick := []string{"core/hold", "core/names", "core/view", "core/kinds", "core/lost", "core/places", "core/blocked", "core/health"}
	runScripts(t, scriptBackend{scheme: "zk", addr: server.Addrs()[0]}, append(soak.Or(quick, []string{"core/*"}), "detached/pipelines", "detached/ids", "zk/*")...)
}

// TestPathOnZooKeeper checks that a lock held through another library excludes "lockctl hold --path".
func TestPathOnZooKeeper(t *testing.T) {
	t.Parallel()
	server := zkserver.Start(t, 1)
	conn, _, err := gozk.Connect(server.Addrs(), 20*time.Second, gozk.WithLogInfo(false))
	require.NoError(t, err)
	defer conn.Close()
	lockctl := func(args ...string) (code int, stderr string) {
		return runSubprocess(t, "zk://"+server.Addrs()[0], args...)
	}
	code, stderr := lockctl("hold", "new", "--path", "/jobs/new", "--", "true")
	require.Equal(t, cmdutil.ExitOK, code, stderr)

	other := gozk.NewLock(conn, "/jobs/daily", gozk.WorldACL(gozk.PermAll))
	require.NoError(t, other.Lock())
	code, stderr = lockctl("hold", "daily", "--path", "/jobs/daily", "--try", "--", "true")
	require.Equal(t, cmdutil.ExitNotAcquired, code, stderr)
	require.NoError(t, other.Unlock())
	code, stderr = lockctl("hold", "daily", "--path", "/jobs/daily", "--try", "--", "true")
	require.Equal(t, cmdutil.ExitOK, code, stderr)
	code, _ = lockctl("hold", "daily", "--path", "jobs/daily", "--", "true")
	require.Equal(t, cmdutil.ExitUsage, code)
}

// TestFullSessionOnZooKeeper checks that commands report a full session in one line and don't retry.
func TestFullSessionOnZooKeeper(t *testing.T) {
	t.Parallel()
	url := "zk://" + zkserver.Start(t, 1).Addrs()[0] + "?max-session-bytes=50"
	for _, command := range []string{
		"hold job -- true", "elect leader -- true", "queue take mail -- true", "group join fleet -- true",
		"job report --every 1h -- true",
	} {
		code, stderr := runSubprocess(t, url, strings.Fields(command)...)
		require.Equal(t, cmdutil.ExitUsage, code, "%s: %s", command, stderr)
		require.Regexp(t, `^lockctl: .*session is full: .*the limit is 50; .*max-session-bytes.*\n$`, stderr, command)
	}
}

func TestKerberosOnZooKeeper(t *testing.T) {
	t.Parallel()
	const service = "zookeeper/127.0.0.1"
	kdc := kdcserver.Start(t, "A.TEST")
	s := zkserver.StartSASL(t, 1, kdcserver.Login(service, kdc.Keytab(t, service)), zkserver.RequireSASL, "java.security.krb5.conf="+kdc.Conf)
	anonymous := "zk://" + s.Addrs()[0] + "/locks"
	base := anonymous + "?sasl=gssapi&krb5-conf=" + kdc.Conf
	url := base + "&keytab=" + kdc.Keytab(t, "app/a")
	for url, want := range map[string]int{
		url: 0, anonymous: cmdutil.ExitDenied, base + "&ccache=missing": cmdutil.ExitDenied, base + "&keytab=missing": cmdutil.ExitUsage,
	} {
		code, stderr := runSubprocess(t, url, "hold", "job", "--", "true")
		require.Equal(t, want, code, stderr)
	}
	doctor(t, url).finds(checkup.Permissions, checkup.Warning, "only app/a@A.TEST can access")
	doctor(t, url+"&acl=sasl:app:cdrwa").finds(checkup.Permissions, checkup.Critical, "identifies as app/a@A.TEST")
	doctor(t, url+"&acl=sasl:app/a%40A.TEST:cdrwa").passes(checkup.Permissions)
}
