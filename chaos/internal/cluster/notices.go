package cluster

import (
	"context"
)

// The TTL of a notice's lease, in seconds, is in this range. No other lease of a run is.
const minNoticeTTL, maxNoticeTTL = 3600, 7200

// ExpireNotices ends the leases of the notices that outlive an operator on etcd, which would take an hour to expire. After a
// fault, such a lease can have no key.
func (a *Admin) ExpireNotices(ctx context.Context) error {
	e, ok := a.store.(*etcdStore)
	if !ok {
		return nil
	}
	leases, err := e.client.Leases(ctx)
	if err != nil {
		return err
	}
	for _, l := range leases.Leases {
		left, err := e.client.TimeToLive(ctx, l.ID)
		if err == nil && minNoticeTTL <= left.GrantedTTL && left.GrantedTTL <= maxNoticeTTL {
			_, err = e.client.Revoke(ctx, l.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
