package cluster

import (
	"context"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// ExpireNotices ends the leases of the notices that outlive an operator on etcd. They would take an hour to expire.
func (a *Admin) ExpireNotices(ctx context.Context, root string) error {
	e, ok := a.store.(*etcdStore)
	if !ok {
		return nil
	}
	notices, err := e.client.Get(ctx, root+"/"+driver.SpaceInbox+"/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	for _, kv := range notices.Kvs {
		if !strings.Contains(string(kv.Key), driver.DetachableMark) {
			continue
		}
		if _, err := e.client.Revoke(ctx, clientv3.LeaseID(kv.Lease)); err != nil {
			return err
		}
	}
	return nil
}
