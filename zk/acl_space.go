package zk

import (
	"context"
	"errors"
	"slices"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ZooKeeper does not inherit ACLs. With the default ACL, a client therefore copies that of a space's node to the nodes that it creates
// in that space. An administrator can thus grant each user its own spaces, which one list for all nodes cannot express.

// loadSpaceACLs reads the ACLs of the given children of the root.
func (s *store) loadSpaceACLs(ctx context.Context, z *zkSession, spaces []string) error {
	read := make([][]gozk.ACL, len(spaces))
	err := parallel.For(ctx, len(spaces), maxConcurrentReads, func(ctx context.Context, i int) (err error) {
		read[i], err = copyableACL(ctx, z, s.spacePath(spaces[i]))
		if errors.Is(err, driver.ErrDenied) { // this client does not use the space
			return nil
		}
		return ignoreNoNode(err)
	})
	if err != nil {
		return err
	}
	acls := map[string][]gozk.ACL{}
	for i, space := range spaces {
		// A space that was left open must not expose new nodes.
		acls[space] = slices.DeleteFunc(read[i], func(entry gozk.ACL) bool { return entry.Scheme == "world" })
	}
	s.spaceACLs.Store(&acls)
	return nil
}

// inheritedACL returns the entries that a new node gets from its space.
func (s *store) inheritedACL(node string) []gozk.ACL {
	rest, underRoot := strings.CutPrefix(node, s.opts.Root+"/")
	space, _, _ := strings.Cut(rest, "/")
	if acls := s.spaceACLs.Load(); acls != nil && underRoot {
		return (*acls)[space]
	}
	return nil
}
