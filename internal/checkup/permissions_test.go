package checkup

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
)

func TestCheckPermissions(t *testing.T) {
	t.Parallel()
	check := func(table permission.Store, lacking string, needs ...permission.Use) (found []string) {
		r := New(Options{Needs: needs})
		r.CheckPermissions(table, false, func(p permission.Permission) (string, error) {
			switch {
			case lacking == "unreachable":
				return "", errors.New("no reply")
			case p.Object == lacking:
				return p.String(), nil
			}
			return "", nil
		})
		for _, f := range r.Findings() {
			found = append(found, string(f.Severity)+": "+f.Text)
		}
		return found
	}
	etcd := permission.Etcd()
	require.Equal(t, []string{"warning: for limits, the user lacks readwrite rate"}, check(etcd, "rate"))
	require.Equal(t, []string{"critical: for limits, the user lacks readwrite rate"}, check(etcd, "rate", permission.Locks, permission.Limits))
	require.Equal(t, []string{"ok: the user has the permissions for locks"}, check(etcd, "rate", permission.Locks))
	require.Equal(t, []string{"warning: for queues, producers, the user lacks readwrite item", "info: for edit-queues, the user lacks readwrite item"},
		check(etcd, "item"))
	require.Contains(t, check(etcd, "lock")[0], "critical: for locks, elections,")
	require.Equal(t, []string{"unknown: could not be checked: no reply"}, check(etcd, "unreachable"))
	require.Equal(t, []string{"critical: the backend does not support jobs"}, check(permission.Kubernetes(), "none", permission.Jobs))
}
