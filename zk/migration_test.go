package zk

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// testMigrationToACLs checks that anonymous and authenticated clients exclude each other, as they must during a
// migration. It then restricts the existing nodes with the commands from the documentation.
func testMigrationToACLs(t *testing.T, s *zkserver.Server) {
	text, err := os.ReadFile("../docs/reference/stores/zookeeper.md")
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("PASSWORD"), 0o600))
	url := regexp.MustCompile(`(?m)^    zk://(\w+)@.*(/locks)\?tls=true$`).FindStringSubmatch(string(text))
	commands := regexp.MustCompile(`(?m)^    (addauth .*)\n    (setAcl .*)$`).FindStringSubmatch(string(text))
	require.Len(t, url, 3)
	require.Len(t, commands, 3)

	root := rootFor(t)
	anonymous, anonymous2 := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
	user := dial(t, urlFor(s, root)+"?user="+url[1]+"&password-file="+file+"&acl=auth::cdrwa", nil)
	hold := lock(t, anonymous, "job")
	second := locktest.Async(testCtx(t), mutexOf(t, user, "job").Lock)
	awaitWatchedEntries(t, user, 2)
	third := locktest.Async(testCtx(t), mutexOf(t, anonymous2, "job").Lock)
	awaitWatchedEntries(t, anonymous, 3)
	require.NoError(t, hold.Unlock(testCtx(t)))
	hold = second.Granted(t)
	_, err = mutexOf(t, anonymous, "job").TryLock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, hold.Unlock(testCtx(t)))
	hold = third.Granted(t)

	require.NoError(t, lock(t, user, "new").Unlock(testCtx(t)))
	_, err = mutexOf(t, anonymous, "new").Lock(testCtx(t))
	require.ErrorIs(t, err, recipes.ErrDenied, "an authenticated client created this lock's node")

	cli := exec.CommandContext(testCtx(t), "java", "-cp", zkserver.ClassPath(t, "commons-cli"),
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "org.apache.zookeeper.ZooKeeperMain", "-server", s.Addrs()[0])
	cli.Stdin = strings.NewReader(commands[1] + "\n" + strings.Replace(commands[2], url[2], root, 1) + "\nquit\n")
	out, err := cli.CombinedOutput()
	require.NoError(t, err, "%s", out)
	admin := connectTo(t, s)
	for _, path := range []string{root, root + "/lock", root + "/lock/job"} {
		_, _, err := admin.Children(path)
		require.ErrorIs(t, err, gozk.ErrNoAuth, "%s: %s", path, out)
	}
	user = dial(t, urlFor(s, root)+"?user="+url[1]+"&password-file="+file, nil)
	second = locktest.Async(testCtx(t), mutexOf(t, user, "job").Lock)
	awaitWatchedEntries(t, user, 2)
	require.NoError(t, hold.Context().Err(), "the anonymous holder keeps the lock")
	require.ErrorIs(t, hold.Unlock(testCtx(t)), recipes.ErrDenied)
	require.True(t, second.Waiting())
	require.NoError(t, anonymous2.Close(), "ending the session releases the lock")
	require.NoError(t, second.Granted(t).Unlock(testCtx(t)))
}
