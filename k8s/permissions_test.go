package k8s_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
)

func testPermissionTable(t *testing.T, shared *cluster) {
	permtest.Run(t, permtest.Suite{
		Table: permission.Kubernetes(), Leases: true,
		Mention:   func(_ string, p permission.Permission) string { return p.Action + " (on|resource) " },
		Unreached: func(_ permission.Use, p permission.Permission) bool { return p.Action == "delete" }, // for locks that are a minute old
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			c := newCluster(t, shared.Server)
			var verbs []string
			for _, p := range granted {
				verbs = append(verbs, p.Action)
			}
			c.account(t, name, "verbs: ["+strings.Join(verbs, ", ")+"]")
			own := fmt.Sprintf("k8s://%s?kubeconfig=%s", c.namespace, c.Kubeconfig(t, c.Addr, c.Token(t, c.namespace, name)))
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return k8s.Dial(ctx, map[bool]string{false: own, true: c.url}[admin], &k8s.Options{Lease: permtest.LeaseOptions(o)})
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return k8s.Diagnose(ctx, own, r) },
			}
		},
	})
}
