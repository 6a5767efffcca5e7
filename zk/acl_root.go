package zk

import (
	"context"
	"fmt"
	"slices"

	gozk "github.com/go-zookeeper/zk"
)

// openACL is the acl parameter that admits every client.
const openACL = "world:anyone:cdrwa"

func (s *store) readRootACL(ctx context.Context, z *zkSession) ([]gozk.ACL, error) {
	acl, err := call(ctx, z, func() ([]gozk.ACL, error) {
		acl, _, err := z.conn.lib.GetACL(s.opts.Root)
		return acl, err
	})
	if err != nil {
		return nil, opError("read the ACL of", s.opts.Root, err)
	}
	return acl, nil
}

// checkRootIsPrivate refuses a root that every client may change. Credentials would protect nothing there, because existing nodes keep
// their ACLs, and anyone could freeze or break the locks.
func (s *store) checkRootIsPrivate(ctx context.Context, z *zkSession) error {
	acl, err := s.readRootACL(ctx, z)
	if slices.ContainsFunc(acl, func(entry gozk.ACL) bool { return entry.Scheme == "world" && entry.Perms&^gozk.PermRead != 0 }) {
		return invalid("root", fmt.Sprintf("%s is writable by every client, so the credentials would not protect it: "+
			"run setAcl -R %[1]s auth::cdrwa in zkCli.sh as this user, or add acl=%s to the URL to leave it open", s.opts.Root, openACL))
	}
	return err
}
