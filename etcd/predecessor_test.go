package etcd_test

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

// waitBehind adds an entry behind one of the rival's. The session counts as contending, but has no watch yet.
func (d *bareDriver) waitBehind(rival *bareDriver) (own, ahead driver.Entry) {
	d.t.Helper()
	for contending := false; ; contending = true {
		holder := rival.enter()
		own, ahead, err := d.session.Enter(d.ctx, jobQueue, nil)
		require.NoError(d.t, err)
		if contending {
			return own, *ahead
		}
		require.NoError(d.t, rival.session.Leave(d.ctx, holder))
		_, err = d.session.(driver.Advancer).Advance(d.ctx, own, *ahead)
		require.NoError(d.t, err)
		require.NoError(d.t, d.session.Leave(d.ctx, own))
	}
}

// TestIncompleteViewGrantsNothing checks that a truncated read or a watch that starts late cannot hide an entry or its removal.
func TestIncompleteViewGrantsNothing(t *testing.T) {
	const crowd = 20 // more keys than one read returns
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"ForeignKeysHideTheHolder": func(t *testing.T, d *bareDriver) {
			holder := d.enter()
			for i := range crowd {
				put(t, d.admin, d.key(fmt.Sprint("!", i)), "")
			}
			_, ahead, err := d.connectRival().session.Enter(d.ctx, jobQueue, nil)
			require.NoError(t, err)
			require.NotNil(t, ahead)
			require.Equal(t, holder.ID, ahead.ID)
		},
		"ForeignKeysHideANewerHolder": func(t *testing.T, d *bareDriver) {
			holder := d.connectRival().enter()
			for i := range crowd {
				put(t, d.admin, d.key(fmt.Sprint(d.session.ID(), "-~", i)), "")
			}
			_, ahead, err := d.session.Enter(d.ctx, jobQueue, nil)
			require.NoError(t, err)
			require.NotNil(t, ahead)
			require.Equal(t, holder.ID, ahead.ID)
		},
		"SuccessorsHideTheHolder": func(t *testing.T, d *bareDriver) {
			own, holder := d.waitBehind(d.connectRival()) // the later lease sorts last
			for range crowd {
				d.enter()
			}
			var released atomic.Bool
			d.inject(methodRange, deliver, func(send func() error, _ any) error {
				d.remove(holder.ID)
				released.Store(true)
				return send()
			})
			ahead, err := d.session.(driver.Advancer).Advance(d.ctx, own, holder)
			require.NoError(t, err)
			require.Nil(t, ahead)
			require.True(t, released.Load(), "first in line before the holder left")
		},
		"RemovedBeforeTheWatch": func(t *testing.T, d *bareDriver) {
			own, holder := d.waitBehind(d.connectRival())
			d.remove(own.ID)
			_, err := d.session.(driver.Advancer).Advance(d.ctx, own, holder)
			require.ErrorIs(t, err, driver.ErrGone)
		},
		"RemovedDuringVerification": func(t *testing.T, d *bareDriver) {
			own, verifier := d.enter(), d.session.(driver.Verifier)
			d.inject(methodTxn, func(send func() error, _ any) error {
				err := send()
				d.remove(own.ID)
				testwait.Eventually(t, "the watch to see the deletion", func() bool { return !etcd.WatchesOwnEntries(d.session) })
				return err
			})
			_, err := verifier.Verify(d.ctx, []driver.Entry{own})
			require.NoError(t, err)
			require.False(t, verifier.Watches(own))
		},
		"RecreatedKey": func(t *testing.T, d *bareDriver) {
			own := d.enter()
			lease, err := strconv.ParseInt(own.Session, 16, 64)
			require.NoError(t, err)
			d.remove(own.ID)
			put(t, d.admin, d.key(own.ID), "other", clientv3.WithLease(clientv3.LeaseID(lease)))

			gone, err := d.session.(driver.Verifier).Verify(d.ctx, []driver.Entry{own})
			require.NoError(t, err)
			require.Equal(t, []bool{true}, gone)
			_, err = d.session.Update(d.ctx, own, []byte("other"))
			require.ErrorIs(t, err, driver.ErrGone)
			require.ErrorIs(t, d.connectRival().session.Leave(d.ctx, own), driver.ErrGone)
			require.ErrorIs(t, d.store.(driver.Detacher).Remove(d.ctx, own), driver.ErrGone)
			require.Len(t, d.list(), 1)
		},
	})
}
