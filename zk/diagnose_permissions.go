package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/recipes/driver"
)

// checkPermissions reads the ACLs of the root and its children. It does not read those of single locks and values.
func (z *zkSession) checkPermissions(ctx context.Context, r *checkup.Report, o Options) {
	saslID := z.saslID(ctx, o)
	checkNewACL(r, o, saslID)
	r.CheckPermissions(permission.ZooKeeper(), false, func(p permission.Permission) (string, error) {
		if p.Action == permission.Read {
			return z.probeRead(ctx, o.Root, func(space string) bool {
				obeyed := space == driver.SpaceFreeze || space == driver.SpaceInbox // every client reads these
				return obeyed != (p.Object == permission.EverySpace)
			})
		}
		return z.probeCreate(ctx, o.Root+"/"+p.Object, o, saslID)
	})
}

// probeRead is the [checkup.Probe] for reading the root and some of its children.
func (z *zkSession) probeRead(ctx context.Context, root string, include func(child string) bool) (string, error) {
	children, err := call(ctx, z, func() ([]string, error) {
		children, _, err := z.conn.lib.Children(root)
		return children, err
	})
	switch {
	case errors.Is(err, gozk.ErrNoAuth):
		return "READ on " + root, nil
	case err != nil && !errors.Is(err, gozk.ErrNoNode):
		return "", opError("list", root, err)
	}
	var missing []string
	for _, child := range slices.Sorted(slices.Values(children)) {
		node := root + "/" + child
		if !include(child) {
			continue
		}
		switch _, err := z.readACL(ctx, node); {
		case errors.Is(err, gozk.ErrNoAuth):
			missing = append(missing, "READ on "+node)
		case err != nil && !errors.Is(err, gozk.ErrNoNode):
			return "", opError("read the ACL of", node, err)
		}
	}
	return strings.Join(missing, ", "), nil
}

// probeCreate is the [checkup.Probe] for creating children of a node, which the client would create first if it is missing.
func (z *zkSession) probeCreate(ctx context.Context, node string, o Options, saslID string) (string, error) {
	wanted := node
	acl, err := z.readACL(ctx, node)
	for errors.Is(err, gozk.ErrNoNode) && node != "/" {
		node = path.Dir(node)
		acl, err = z.readACL(ctx, node)
	}
	switch allowed, otherScheme := mayCreate(acl, o, saslID); {
	case errors.Is(err, gozk.ErrNoAuth):
		return "READ on " + node, nil
	case err != nil:
		return "", opError("read the ACL of", node, err)
	case allowed:
		return "", nil
	case otherScheme != "":
		return "", checkup.WithRemedy(fmt.Errorf("the ACL of %s uses the scheme %s, which only the server can evaluate", node, otherScheme),
			"acquire a lock to check the permissions")
	case node != wanted:
		return "the node " + wanted + " (or CREATE on " + node + ")", nil
	}
	return "CREATE on " + node, nil
}

// mayCreate reports whether an ACL lets the client create children. otherScheme is that of an entry that may allow it.
func mayCreate(acl []gozk.ACL, o Options, saslID string) (allowed bool, otherScheme string) {
	own := []string{digestID(o), o.User + ":x"} // the server hides the hash without ADMIN
	for _, entry := range acl {
		switch {
		case entry.Perms&gozk.PermCreate == 0:
		case entry.Scheme == "world", entry.Scheme == "digest" && o.digestUser() != "" && slices.Contains(own, entry.ID):
			return true, ""
		case entry.Scheme == "sasl" && saslID != "":
			if entry.ID == saslID {
				return true, ""
			}
		case entry.Scheme != "digest":
			otherScheme = entry.Scheme
		}
	}
	return false, otherScheme
}
