package zk

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// testClosing has processes without a user and others with one, as while a service is moved from the one to the
// other: they exclude each other. Then it closes what is open by the commands of the documentation.
func testClosing(t *testing.T, s *zkserver.Server) {
	text, err := os.ReadFile("../docs/reference/stores/zookeeper.md")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("PASSWORD"), 0o600))
	url := regexp.MustCompile(`(?m)^    zk://(\w+)@.*(/locks)\?tls=true$`).FindStringSubmatch(string(text))
	commands := regexp.MustCompile(`(?m)^    (addauth .*)\n    (setAcl .*)$`).FindStringSubmatch(string(text))
	require.Len(t, url, 3)
	require.Len(t, commands, 3)

	root := rootFor(t)
	open, waits := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
	user := dial(t, urlFor(s, root)+"?user="+url[1]+"&password-file="+file, nil)
	mutex := func(c *recipes.Client, name string) *recipes.Mutex {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		return m
	}
	hold := lock(t, open, "job")
	second := locktest.Aside(within(t), mutex(user, "job").Lock)
	shows(t, user, 2)
	third := locktest.Aside(within(t), mutex(waits, "job").Lock)
	shows(t, open, 3)
	require.NoError(t, hold.Unlock(within(t)))
	hold = second.Granted(t)
	_, err = mutex(open, "job").TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, hold.Unlock(within(t)))
	hold = third.Granted(t)

	require.NoError(t, lock(t, user, "new").Unlock(within(t)))
	_, err = mutex(open, "new").Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrDenied, "who has the user made it first")

	cli := exec.CommandContext(within(t), "java", "-cp", zkserver.ClassPath(t, "commons-cli"),
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "org.apache.zookeeper.ZooKeeperMain", "-server", s.Addrs()[0])
	cli.Stdin = strings.NewReader(commands[1] + "\n" + strings.Replace(commands[2], url[2], root, 1) + "\nquit\n")
	out, err := cli.CombinedOutput()
	require.NoError(t, err, "%s", out)
	admin := connect(t, s.Addrs(), 20*time.Second)
	for _, path := range []string{root, root + "/lock", root + "/lock/job"} {
		_, _, err := admin.Children(path)
		require.ErrorIs(t, err, gozk.ErrNoAuth, "%s: %s", path, out)
	}
	second = locktest.Aside(within(t), mutex(user, "job").Lock)
	shows(t, user, 2)
	require.NoError(t, hold.Context().Err(), "who holds it still does")
	require.ErrorIs(t, hold.Unlock(within(t)), recipes.ErrDenied)
	require.True(t, second.Waiting())
	require.NoError(t, waits.Close(), "the end of the process releases it")
	require.NoError(t, second.Granted(t).Unlock(within(t)))
}
