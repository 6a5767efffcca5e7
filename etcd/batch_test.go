package etcd_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// revisionsOf returns the number of commits that change a key while f runs.
func revisionsOf(t *testing.T, admin *clientv3.Client, f func()) int {
	revision := func() int {
		resp, err := admin.Get(testwait.Context(t), "none")
		require.NoError(t, err)
		return int(resp.Header.Revision)
	}
	before := revision()
	f()
	return revision() - before
}

func TestLocksShareCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags []string
		multi int // commits for a cycle of 50 locks
		burst int // the most commits for 300 concurrent cycles
	}{
		"default limits":  {nil, 2, 300},
		"few operations":  {[]string{"--max-txn-ops", "32"}, 10, 300},
		"small requests":  {[]string{"--max-request-bytes", "8192"}, 10, 300},
		"no room for two": {[]string{"--max-txn-ops", "6"}, 75, 600},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := etcdtest.StartInstalled(t, c.flags...)
			client, admin := newClient(t, etcd.NewStore(newEtcdClient(t, addr), "/app", quiet.TTL, quiet.Timeout), nil), newEtcdClient(t, addr)
			multi := locktest.Multi(t, client, locktest.Names("account/", 50))
			for range 2 {
				commits := revisionsOf(t, admin, func() { locktest.Unlock(t, locktest.Lock(t, multi.Lock)) })
				require.LessOrEqual(t, commits, c.multi)
			}
			commits := revisionsOf(t, admin, func() { require.Empty(t, locktest.Burst(t, client, locktest.Names("order/", 300))) })
			require.LessOrEqual(t, commits, c.burst)
			resp, err := admin.Get(testwait.Context(t), "/app/lock/", clientv3.WithPrefix())
			require.NoError(t, err)
			require.Empty(t, resp.Kvs)
		})
	}
}

func TestDeniedLockFailsNoOther(t *testing.T) {
	t.Parallel()
	addr, ctx := etcdtest.StartInstalled(t), testwait.Context(t) // an older server, which doesn't check nested operations
	admin := newEtcdClient(t, addr)
	enableAuth(t, admin)
	admin = newRootClient(t, addr)
	for prefix, permission := range map[string]clientv3.PermissionType{
		"":           clientv3.PermissionType(clientv3.PermRead),
		"lock/order": clientv3.PermissionType(clientv3.PermReadWrite),
		"session/":   clientv3.PermissionType(clientv3.PermReadWrite),
		"tail/":      clientv3.PermissionType(clientv3.PermReadWrite),
	} {
		_, err := admin.RoleGrantPermission(ctx, "team", "/narrow/"+prefix, clientv3.GetPrefixRangeEnd("/narrow/"+prefix), permission)
		require.NoError(t, err)
	}
	o := teamOptions()
	o.Root = "/narrow"
	c := dial(t, "etcd://"+addr, o)
	names := slices.Insert(locktest.Names("order", 40), 20, "payroll")
	failures := locktest.Burst(t, c, names)
	require.Len(t, failures, 1)
	require.ErrorIs(t, failures["payroll"], recipes.ErrDenied)
	_, err := locktest.Multi(t, c, names).Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, `acquire "payroll"`)

	// The burst may not have put the denied lock into a batch.
	team, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: o.User, Password: o.Password})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, team.Close()) })
	session := connectStore(t, etcd.NewStore(team, o.Root, quiet.TTL, quiet.Timeout)).(batch.Session)
	_, err = session.EnterBatch(ctx, []driver.Entry{
		{Queue: driver.Queue{Space: driver.SpaceLock, Name: "order"}}, {Queue: driver.Queue{Space: driver.SpaceLock, Name: "payroll"}},
	})
	require.ErrorIs(t, err, batch.ErrDeclined)
}

func newRootClient(t *testing.T, addr string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "root", Password: "rootpw"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestBatchesWithoutSpace(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	hold := locktest.Lock(t, locktest.Multi(t, c, locktest.Names("held", 10)).Lock)
	fillQuota(t, server.Client(t))
	failures := locktest.Burst(t, c, locktest.Names("new", 20))
	require.Len(t, failures, 20)
	for _, err := range failures {
		requireNoSpace(t, err)
	}
	locktest.Unlock(t, hold)
	require.Empty(t, keys(t, server, etcd.DefaultRoot+"/lock/"))
}

var otherQueue = driver.Queue{Space: driver.SpaceLock, Name: "other"}

// enterBatch enters jobQueue and otherQueue.
func (d *bareDriver) enterBatch() ([]batch.Entered, error) {
	return d.session.(batch.Session).EnterBatch(d.ctx, []driver.Entry{{Queue: jobQueue, Value: []byte("{}")}, {Queue: otherQueue, Value: []byte("{}")}})
}

func TestBatchOutcomes(t *testing.T) {
	denied := refuse(rpctypes.ErrGRPCPermissionDenied)
	runBare(t, map[string]func(*testing.T, *bareDriver){
		"a member is broken before the retry": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, loseReply(func() { d.remove("") }))
			outcomes, err := d.enterBatch()
			require.NoError(t, err)
			_, _, err = outcomes[0](d.ctx)
			require.ErrorIs(t, err, driver.ErrGone)
			_, ahead, err := outcomes[1](d.ctx)
			require.NoError(t, err)
			require.Nil(t, ahead)
			require.Empty(t, d.list())
		},
		"the retry of a lost request is denied": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, refuse(errReplyLost), denied)
			_, err := d.enterBatch()
			require.ErrorIs(t, err, batch.ErrDeclined)
			for _, late := range d.takeSent() {
				if late.method == methodTxn {
					d.replay(late)
				}
			}
			require.Empty(t, d.list())
		},
		"the reply to the abort is lost too": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, refuse(errReplyLost), denied, loseReply())
			_, err := d.enterBatch()
			require.ErrorIs(t, err, batch.ErrDeclined)
			require.Empty(t, d.list())
		},
		"the retry of an applied request is denied": func(t *testing.T, d *bareDriver) {
			d.inject(methodTxn, loseReply(), denied)
			outcomes, err := d.enterBatch()
			require.NoError(t, err)
			own, _, err := outcomes[0](d.ctx)
			require.NoError(t, err)
			require.Equal(t, d.list()[0].Revision, own.Revision)
		},
		"a denied release is declined": func(t *testing.T, d *bareDriver) {
			own := d.enter()
			d.inject(methodTxn, denied)
			_, err := d.session.(batch.Session).LeaveBatch(d.ctx, []driver.Entry{own, own})
			require.ErrorIs(t, err, batch.ErrDeclined)
		},
		"the session has ended": func(t *testing.T, d *bareDriver) {
			own := d.enter()
			revoke(t, d.admin, d.session.ID())
			outcomes, err := d.session.(batch.Session).LeaveBatch(d.ctx, []driver.Entry{own, own})
			require.NoError(t, err)
			require.ErrorIs(t, outcomes[0], driver.ErrSessionOver)
			_, err = d.enterBatch()
			require.ErrorIs(t, err, driver.ErrSessionOver)
		},
		"an entry that must delete the tail leaves alone": func(t *testing.T, d *bareDriver) {
			put(t, d.admin, d.root+"/tail/lock/job", "outdated")
			own := d.enter()
			other, _, err := d.session.Enter(d.ctx, otherQueue, nil)
			require.NoError(t, err)
			outcomes, err := d.session.(batch.Session).LeaveBatch(d.ctx, []driver.Entry{own, other})
			require.NoError(t, err)
			require.Equal(t, []error{batch.ErrDeclined, nil}, outcomes)
			require.Len(t, d.list(), 1)
		},
		"a contended lock is not batched": func(t *testing.T, d *bareDriver) {
			rival := d.connectRival()
			holder, own := rival.enter(), d.enter()
			require.NoError(t, rival.session.Leave(d.ctx, holder))
			_, err := d.session.(driver.Advancer).Advance(d.ctx, own, holder)
			require.NoError(t, err)
			require.False(t, d.session.(batch.Session).Batches(jobQueue))
			require.True(t, d.session.(batch.Session).Batches(otherQueue))
		},
	})
}
