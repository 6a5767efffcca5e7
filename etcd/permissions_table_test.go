package etcd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestPermissionTable also runs on the installed server, which usually does not authorize nested transactions.
func TestPermissionTable(t *testing.T) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		testPermissionTable(t, etcdtest.Start(t).DirectAddr())
	})
	t.Run("installed", func(t *testing.T) {
		t.Parallel()
		testPermissionTable(t, etcdtest.StartInstalled(t, "--bcrypt-cost=4"))
	})
}

// secure enables authentication, and returns a client of the user root.
func secure(t *testing.T, addr string) *clientv3.Client {
	t.Helper()
	connect := func(user, password string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: user, Password: password, DialTimeout: waitTimeout, Logger: zap.NewNop()})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	enableAuth(t, connect("", ""))
	return connect("root", "rootpw")
}

// addRole creates a user and a role with permissions for the root /NAME.
func addRole(t *testing.T, root *clientv3.Client, name string, granted []permission.Permission) {
	t.Helper()
	ctx := testwait.Context(t)
	check := func(_ any, err error) { require.NoError(t, err) }
	check(root.RoleAdd(ctx, name))
	for _, command := range permission.Etcd().Grant(name, granted) {
		words := strings.Fields(command)
		access, err := clientv3.StrToPermissionType(words[4])
		require.NoError(t, err)
		prefix := strings.Replace(words[5], "locks", name, 1)
		check(root.RoleGrantPermission(ctx, name, prefix, clientv3.GetPrefixRangeEnd(prefix), access))
	}
	check(root.UserAdd(ctx, name, "secret"))
	check(root.UserGrantRole(ctx, name, name))
}

func testPermissionTable(t *testing.T, addr string) {
	root := secure(t, addr)
	permtest.Run(t, permtest.Suite{
		Table: permission.Etcd(),
		Mention: func(role string, p permission.Permission) string {
			return strings.TrimSuffix("/"+role+"/"+p.Object, "/") + "/"
		},
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			addRole(t, root, name, granted)
			url := func(admin bool) string {
				return fmt.Sprintf("etcd://%s@%s/%s", map[bool]string{false: name + ":secret", true: "root:rootpw"}[admin], addr, name)
			}
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return etcd.DialPatiently(ctx, url(admin), &etcd.Options{TTL: quiet.TTL, Client: o})
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return etcd.Diagnose(ctx, url(false), r) },
			}
		},
	})
}
