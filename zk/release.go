package zk

import (
	"context"
	"errors"
	"path"
	"strings"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A watch event does not state why a node was deleted. A release therefore also creates and deletes a marker node, in the
// transaction that deletes the entry. No read ever finds the marker, but a recursive watch reports it.
//
// Writing the entry instead would look like an update, and would cost the next waiter a read, because its watch would report
// a change rather than the deletion. The marker also needs only the permissions that a lock needs anyway.
const (
	releasedSuffix = "-released" // follows the entry's name in the marker's, which is thus not an entry's name

	// An entry announces that its release will be marked with a reserved variant in its UUID. Older versions and Curator
	// use the standard variant, whose digit is 8 to b.
	markingVariant   = "e"
	uuidVariantIndex = len("_c_00000000-0000-0000-")
)

// marksReleasesIn reports whether new entries of the queue at dir announce a marked release. History does not cover
// paths outside the root, and claims and the keys of a Once have their own transactions.
func (s *store) marksReleasesIn(dir string) bool {
	space := path.Dir(dir)
	return space == s.spacePath(driver.SpaceLock) || space == s.spacePath(driver.SpaceShard)
}

// withMarkingVariant returns an entry's prefix with the announcement that marksRelease detects.
func withMarkingVariant(prefix string) string {
	return prefix[:uuidVariantIndex] + markingVariant + prefix[uuidVariantIndex+1:]
}

// marksRelease reports whether an entry's name announces that its release will be marked.
func marksRelease(name string) bool {
	return len(name) >= prefixLen && strings.HasPrefix(name, "_c_") && strings.HasPrefix(name[uuidVariantIndex-1:], "-"+markingVariant)
}

// releaseOps returns the operations that remove an entry's node so that observers see a release. Any other deletion of an
// entry that announces marking counts as a loss.
func (s *store) releaseOps(node string, version int32) []any {
	return []any{
		&gozk.CreateRequest{Path: node + releasedSuffix, Acl: s.aclOf(node)},
		&gozk.DeleteRequest{Path: node + releasedSuffix, Version: anyVersion},
		&gozk.DeleteRequest{Path: node, Version: version},
	}
}

// release deletes an entry's node if it has the given version, with a marker if its name announces one.
func (s *store) release(ctx context.Context, z *zkSession, node string, version int32) error {
	if !marksRelease(path.Base(node)) {
		return z.deleteVersion(ctx, node, version)
	}
	ops := s.releaseOps(node, version)
	_, err := roundTrip(ctx, z, wire.Multi(ops), (*wire.Request).Applied, func() (struct{}, error) {
		_, err := z.conn.lib.Multi(ops...)
		return struct{}{}, err
	})
	if isRefused(err) && !errors.Is(err, gozk.ErrNoNode) && !errors.Is(err, gozk.ErrBadVersion) { // a full quota or a changed ACL must not keep the lock held
		return z.deleteVersion(ctx, node, version)
	}
	return opError("delete", node, err)
}
