package etcd_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// TestDocumentedPermissionsSuffice creates a user with the commands from the docs. The user must have full access below
// the root, and none elsewhere.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	requireEtcdctl(t)
	text, err := os.ReadFile("../docs/reference/stores/etcd.md")
	require.NoError(t, err)
	commands := regexp.MustCompile(`(?m)^    (etcdctl .*)$`).FindAllSubmatch(text, -1)
	require.Len(t, commands, 7)
	dir := t.TempDir()
	for _, name := range []string{"password", "root-password"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("secret\n"), 0o600))
	}
	server := etcdtest.Start(t)
	for _, command := range commands {
		cmd := exec.Command("sh", "-c", string(command[1]))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "ETCDCTL_API=3", "ETCDCTL_ENDPOINTS="+server.Addr())
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", command[1], out)
	}

	url := "etcd://ann@" + server.Addr()
	secret := &etcd.Options{Password: "secret"}
	a, b := dial(t, url+"/locks", secret), dial(t, url+"/locks", secret)
	hold := lock(t, mutex(t, a, "job"))
	waiter := lockAsync(context.Background(), mutex(t, b, "job"))
	awaitQueueLen(t, a, 2)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	r, err := recipes.NewRegister[int](a, "n")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(context.Background(), 0, 1)
	require.NoError(t, err)
	_, err = etcd.Dial(context.Background(), url+"/lock", secret)
	require.ErrorIs(t, err, recipes.ErrDenied)
}
