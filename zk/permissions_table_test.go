package zk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func TestPermissionTable(t *testing.T) {
	t.Parallel()
	server := zkserver.Start(t, 1)
	admin := server.Connect(t)
	require.NoError(t, admin.AddAuth("digest", []byte("admin:secret")))
	permtest.Run(t, permtest.Suite{
		Table: permission.ZooKeeper(),
		Mention: func(role string, p permission.Permission) string {
			if p.Action == permission.Read {
				return "/" + role
			}
			return "/" + role + "/(" + p.Object + "|" + strings.ReplaceAll(p.Object, "~", "%7E") + ")"
		},
		Unreached: func(use permission.Use, p permission.Permission) bool {
			return p.Object == "inbox" && use.IsRecipe() && use != permission.Detached // the sender of a probe chooses its ACL
		},
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			r := aclRole{t, admin, name, granted}
			r.createNodes()
			url := func(admin bool) string {
				return fmt.Sprintf("zk://%s:secret@%s/%s", map[bool]string{false: name, true: "admin"}[admin], server.Addrs()[0], name)
			}
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return Dial(ctx, url(admin), &Options{TTL: quiet.TTL, ACL: r.acl("cdrw"), Client: o})
				},
				Diagnose: func(ctx context.Context, report *checkup.Report) error { return Diagnose(ctx, url(false), report) },
				Restrict: r.restrict,
			}
		},
	})
}

// An aclRole is a user with its own root, which has the same name.
type aclRole struct {
	t       *testing.T
	admin   *gozk.Conn
	name    string
	granted []permission.Permission
}

// acl returns an ACL that gives the administrator every permission, and the user those with the given letters.
func (r aclRole) acl(letters string) []gozk.ACL {
	var perms int32
	for _, letter := range letters {
		perms |= 1 << strings.IndexRune("rwcda", letter)
	}
	return append(gozk.DigestACL(gozk.PermAll, "admin", "secret"), gozk.DigestACL(perms, r.name, "secret")...)
}

func (r aclRole) create(node, letters string) {
	if _, err := r.admin.Create(node, nil, 0, r.acl(letters)); !errors.Is(err, gozk.ErrNodeExists) {
		require.NoError(r.t, err)
	}
}

// createNodes follows the commands of the reference page. The role of a viewer also gets a node to read.
func (r aclRole) createNodes() {
	if !slices.Contains(r.granted, permission.Permission{Action: permission.Read}) {
		r.create("/"+r.name, "")
	}
	for _, command := range permission.ZooKeeper().Grant(r.name, r.granted) {
		if node := strings.Fields(command)[1]; !strings.HasSuffix(node, permission.EverySpace) {
			r.create(strings.Replace(node, "locks", r.name, 1), command[strings.LastIndex(command, ":")+1:])
		}
	}
	if r.isViewer() {
		r.create("/"+r.name+"/lock", "")
		r.restrict()
	}
}

func (r aclRole) isViewer() bool { return strings.Contains(r.t.Name(), "/view") }

// restrict makes the spaces that were not granted read-only, or unreadable.
func (r aclRole) restrict() {
	letters := "r"
	if r.isViewer() && !slices.Contains(r.granted, permission.Permission{Action: permission.Read, Object: permission.EverySpace}) {
		letters = ""
	}
	var walk func(node string)
	walk = func(node string) { // nodes can vanish meanwhile
		children, _, _ := r.admin.Children(node)
		for _, child := range children {
			if node != "/"+r.name || !slices.Contains(r.granted, permission.Permission{Action: permission.ReadWrite, Object: child}) {
				_, _ = r.admin.SetACL(node+"/"+child, r.acl(letters), -1)
				walk(node + "/" + child)
			}
		}
	}
	walk("/" + r.name)
}
