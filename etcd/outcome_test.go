package etcd_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestUnknownOutcome checks what a write reports when its first attempt may or may not have been applied.
func TestUnknownOutcome(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"EnterIsDeniedLater": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, loseReply(), refuse(rpctypes.ErrGRPCPermissionDenied))
			own := d.enter()
			require.Len(t, d.list(), 1)
			require.NoError(t, d.session.Leave(d.ctx, own))
		},
		"EnteredAndRemoved": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, loseReply(func() { d.remove("") }))
			_, _, err := d.session.Enter(d.ctx, jobQueue, nil)
			require.ErrorIs(t, err, driver.ErrGone)
			require.Empty(t, d.list())
		},
		"ConcurrentEnter": func(t *testing.T, d *bareDriver) {
			d.enter() // leaves a deduplication key to reuse
			d.inject(methodTxn, func(send func() error, _ any) error {
				d.enter()
				return send()
			})
			d.enter()
			require.Len(t, d.list(), 3)
		},
		"Claimed": func(t *testing.T, d *bareDriver) {
			item, err := d.store.Swap(d.ctx, driver.Entry{Queue: jobRegister}, []byte("new"))
			require.NoError(t, err)
			d.inject(methodTxn, loseReply())
			own, written, err := d.session.(driver.Claimer).Claim(d.ctx, jobQueue, nil, item, []byte("claimed"))
			require.NoError(t, err)
			require.Equal(t, d.list()[0].Revision, own.Revision)
			require.NoError(t, d.session.(driver.Claimer).Complete(d.ctx, own, written))
		},
		"SwapIsStillInFlight": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, refuse(errReplyLost), refuse(rpctypes.ErrGRPCNoSpace))
			_, err := d.store.Swap(d.ctx, driver.Entry{Queue: jobRegister}, []byte("new"))
			require.Error(t, err)
			require.NotErrorIs(t, err, driver.ErrRefused)
		},
		"SwapWithoutSpaceCannotBeChecked": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, refuse(rpctypes.ErrGRPCNoSpace))
			d.inject(methodRange, refuse(rpctypes.ErrGRPCPermissionDenied))
			_, err := d.store.Swap(d.ctx, driver.Entry{Queue: jobRegister}, []byte("new"))
			require.Error(t, err)
			require.NotErrorIs(t, err, driver.ErrRefused)
		},
	})
}

// TestRestoreWithoutReconnect imitates a restore behind a proxy, where the connection gives no sign of it.
func TestRestoreWithoutReconnect(t *testing.T) {
	const future = 1 << 40 // a revision that the restored cluster has not reached
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"Renew": func(t *testing.T, d *bareDriver) {
			d.enter()
			etcd.ObserveRevision(d.store, future)
			d.inject(methodRange, refuse(errors.New("the first check fails")))
			require.NoError(t, d.session.Renew(d.ctx))
			require.NoError(t, d.session.Renew(d.ctx))
			testwait.Await(t, d.session.Done(), "the end of the session")
		},
		"Enter": func(t *testing.T, d *bareDriver) {
			etcd.ObserveRevision(d.store, future)
			_, _, err := d.session.Enter(d.ctx, jobQueue, nil)
			require.ErrorIs(t, err, driver.ErrSessionOver)
		},
		"RetriedEnter": func(t *testing.T, d *bareDriver) {
			etcd.ObserveRevision(d.store, future)
			d.inject(methodTxn, loseReply())
			_, _, err := d.session.Enter(d.ctx, jobQueue, nil)
			require.ErrorIs(t, err, driver.ErrSessionOver)
		},
		"OlderDeduplicationKey": func(t *testing.T, d *bareDriver) {
			d.enter()
			d.enter()
			resp, err := d.admin.Get(d.ctx, d.root, clientv3.WithPrefix())
			require.NoError(t, err)
			for _, kv := range resp.Kvs {
				if key := string(kv.Key); kv.Version == 2 && strings.Contains(key, d.session.ID()) {
					_, err := d.admin.Delete(d.ctx, key)
					require.NoError(t, err)
					put(t, d.admin, key, "", clientv3.WithLease(clientv3.LeaseID(kv.Lease)))
				}
			}
			_, _, err = d.session.Enter(d.ctx, jobQueue, nil)
			require.ErrorIs(t, err, driver.ErrSessionOver)
		},
	})
}
