package zk

import (
	"context"
	"slices"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

// By default, only its creator can read an authenticated client's node. That would hide an operator's freezes, pauses and breaks from
// the clients that must obey them, if those have another identity, and would keep other operators out of the audit log.
// Such nodes therefore also get the ACL of the root.

// isShared reports whether a node is part of what operators write for other clients.
func (s *store) isShared(node string) bool {
	rest, _ := strings.CutPrefix(node, s.opts.Root+"/")
	space, rest, _ := strings.Cut(rest, "/")
	if inGroups, ok := strings.CutPrefix(rest, groupsNode); ok { // a group is like its space
		_, rest, _ = strings.Cut(strings.TrimPrefix(inGroups, "/"), "/")
	}
	name, _, _ := strings.Cut(rest, "/")
	switch space {
	case driver.SpaceFreeze, driver.SpaceInbox, driver.SpaceJobControl, driver.SpaceAct, driver.SpaceCanceled:
		return true
	case driver.SpaceClaim: // a queue's pause has no item ID
		return name == "" || strings.HasSuffix(name, driver.Escape(driver.PartSeparator))
	}
	return false
}

// aclOf returns the ACL for a new node. For a shared node, the caller must have called loadSharedACL.
func (s *store) aclOf(node string) []gozk.ACL {
	if acl := s.sharedACL.Load(); acl != nil && s.isShared(node) {
		return slices.Concat(s.inheritedACL(node), *acl)
	}
	if inherited := s.inheritedACL(node); inherited != nil {
		return slices.Concat(inherited, s.opts.ACL)
	}
	return s.opts.ACL
}

// loadSharedACL reads the ACL of the root, if the nodes in dir need it.
func (s *store) loadSharedACL(ctx context.Context, z *zkSession, dir string) error {
	if !s.opts.creatorOnly || s.sharedACL.Load() != nil || !s.isShared(dir) {
		return nil
	}
	root, err := copyableACL(ctx, z, s.opts.Root)
	if err != nil {
		return ignoreNoNode(err) // this client is about to create it
	}
	s.sharedACL.Store(new(slices.Concat(root, s.opts.ACL)))
	return nil
}
