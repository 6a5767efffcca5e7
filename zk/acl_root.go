package zk

import (
	"context"
	"fmt"
	"slices"
	"strings"

	gozk "github.com/go-zookeeper/zk"
)

// openACL is the acl parameter that admits every client.
const openACL = "world:anyone:cdrwa"

func (z *zkSession) readACL(ctx context.Context, node string) ([]gozk.ACL, error) {
	return call(ctx, z, func() ([]gozk.ACL, error) {
		acl, _, err := z.conn.lib.GetACL(node)
		return acl, err
	})
}

// copyableACL returns the entries of a node's ACL that can be copied. The server masks a password's hash for a client without the admin
// permission. Such a user then gets ErrDenied on this client's nodes.
func copyableACL(ctx context.Context, z *zkSession, node string) ([]gozk.ACL, error) {
	acl, err := z.readACL(ctx, node)
	if err != nil {
		return nil, opError("read the ACL of", node, err)
	}
	return slices.DeleteFunc(acl, func(entry gozk.ACL) bool { return entry.Scheme == "digest" && strings.HasSuffix(entry.ID, ":x") }), nil
}

// checkRootIsPrivate refuses a root that every client may change. Credentials would protect nothing there, because existing nodes keep
// their ACLs, and anyone could freeze or break the locks.
func (s *store) checkRootIsPrivate(ctx context.Context, z *zkSession) error {
	acl, err := copyableACL(ctx, z, s.opts.Root)
	if slices.ContainsFunc(acl, func(entry gozk.ACL) bool { return entry.Scheme == "world" && entry.Perms&^gozk.PermRead != 0 }) {
		return invalid("root", fmt.Sprintf("%s is writable by every client, so the credentials would not protect it: "+
			"run setAcl -R %[1]s auth::cdrwa in zkCli.sh as this user, or add acl=%s to the URL to leave it open", s.opts.Root, openACL))
	}
	return err
}
