package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/recipes/driver"
)

func (s *store) checkPermissions(ctx context.Context, r *checkup.Report) {
	unrestricted := s.authorize(ctx, s.root+"/", true) == nil // saves a commit for each prefix
	r.CheckPermissions(permission.Etcd(), false, func(p permission.Permission) (string, error) {
		if unrestricted {
			return "", nil
		}
		prefix := s.root + "/"
		if p.Object != "" {
			prefix += p.Object + "/"
		}
		err := s.authorize(ctx, prefix, p.Action == permission.ReadWrite)
		if checkup.IsDenied(err) && p.Object != "" { // the user may be restricted to some names
			named := s.prefix(driver.Queue{Space: p.Object, Name: r.Lock})
			if prefix == s.tailPrefix() {
				named = s.tailKey(driver.Queue{Space: driver.SpaceLock, Name: r.Lock})
			}
			err = s.authorize(ctx, named, true)
		}
		if checkup.IsDenied(err) {
			return p.Action + " on " + prefix, nil
		}
		return "", err
	})
}

// authorize returns an error unless the user may read, and possibly write, all keys with a prefix. etcd authorizes the Else
// branch of a transaction without conditions, although it never runs it.
func (s *store) authorize(ctx context.Context, prefix string, write bool) error {
	ops := []clientv3.Op{clientv3.OpGet(prefix, clientv3.WithPrefix())}
	if write {
		ops = append(ops, clientv3.OpDelete(guardKeys([]string{prefix})[0]))
	}
	_, err := s.api().Txn(ctx).Else(ops...).Commit()
	return s.mapError(err)
}
