package zk

import (
	"path"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// ZooKeeper can neither list nor watch a range of names. So that a worker need not follow other work queues, the items and the
// claims of each one have a container of their own, a group: ROOT/SPACE/!/QUEUE/NAME. Earlier versions have stored them directly in
// the space; see flat.go.

// groupsNode is the name of the parent of a space's groups. It is not an escaped name.
const groupsNode = "!"

// isGrouped reports whether a space has groups.
func isGrouped(space string) bool { return space == driver.SpaceItem || space == driver.SpaceClaim }

// A folder is a node whose children are queues of one space: the space's own node, or a group.
type folder struct{ space, path string }

// A queueNode is a queue and the path of its node.
type queueNode struct {
	driver.Queue
	dir string
}

func pathsOf(folders []folder) []string {
	paths := make([]string, len(folders))
	for i, f := range folders {
		paths[i] = f.path
	}
	return paths
}

// spaceFolder returns the folder of a space's queues that are in no group.
func (s *store) spaceFolder(space string) folder { return folder{space, s.spacePath(space)} }

// groupsPath returns the path of the parent of a space's groups.
func (s *store) groupsPath(space string) string { return s.spacePath(space) + "/" + groupsNode }

// folderOf returns the folder for a queue's name, or for a prefix. It reports whether that is a group.
func (s *store) folderOf(space, name string) (_ folder, isGroup bool) {
	object, _, found := strings.Cut(name, driver.PartSeparator)
	if !found || object == "" || !isGrouped(space) {
		return s.spaceFolder(space), false
	}
	return folder{space, s.groupsPath(space) + "/" + driver.Escape(object)}, true
}

// isGroup reports whether node is the path of a group.
func (s *store) isGroup(node string) bool {
	parent := path.Dir(node)
	return parent == s.groupsPath(driver.SpaceItem) || parent == s.groupsPath(driver.SpaceClaim)
}

// findGroups returns the groups of a space that can have queues in a prefix scope. list returns the children of a node, or nil if it
// is missing.
func (s *store) findGroups(scope driver.Scope, space string, list func(node string) ([]string, error)) ([]folder, error) {
	if !isGrouped(space) {
		return nil, nil
	}
	if group, ok := s.folderOf(space, scope.Name); ok {
		return []folder{group}, nil
	}
	children, err := list(s.groupsPath(space))
	return s.groupsIn(space, children, scope), err
}

// groupsIn returns the groups among the children of groupsPath that can have queues in a prefix scope.
func (s *store) groupsIn(space string, children []string, scope driver.Scope) (groups []folder) {
	for _, element := range children {
		if object, err := driver.Unescape(element); err == nil && strings.HasPrefix(object, scope.Name) {
			groups = append(groups, folder{space, s.groupsPath(space) + "/" + element})
		}
	}
	return groups
}

// queuesIn returns the queues in scope among the children of a folder. It ignores the nodes of other programs.
func (s *store) queuesIn(f folder, children []string, scope driver.Scope) (queues []queueNode) {
	for _, element := range children {
		if q, ok := s.queueAt(f, element); ok && scope.Has(q) {
			queues = append(queues, queueNode{q, f.path + "/" + element})
			if group, isGroup := s.folderOf(q.Space, q.Name); isGroup && group != f {
				s.flat.found.Store(true)
			}
		}
	}
	return queues
}

// queueAt returns the queue of a folder's child. It reports false if no queue has that path.
func (s *store) queueAt(f folder, element string) (driver.Queue, bool) {
	name, err := driver.Unescape(element)
	if err != nil {
		return driver.Queue{}, false
	}
	q := driver.Queue{Space: f.space, Name: name}
	if f == s.spaceFolder(f.space) {
		return q, true
	}
	group, _ := s.folderOf(f.space, name)
	return q, group == f
}
