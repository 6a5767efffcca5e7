package zk

import (
	"errors"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestFullQuota(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1, "enforceQuota=true")
	for name, test := range map[string]func(*testing.T, *zkserver.Server){
		"Break":               testBreakUnderFullQuota,
		"RefusalsLeaveNoNode": testRefusalsLeaveNoNode,
		"Multi":               testMultiRespectsQuota,
		"Doctor":              testDoctorReportsQuotas,
		"RemovalIsReported":   testRemovalIsReported,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

func testBreakUnderFullQuota(t *testing.T, s *zkserver.Server) {
	for _, quota := range []struct{ subtree, limits string }{{"", "countHardLimit=1"}, {"", "byteHardLimit=1"}, {"/inbox", "countHardLimit=0"}} {
		root := rootFor(t)
		holder, operator := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
		lock(t, holder, "held")
		_, err := holder.AcquireDetached(testCtx(t), "detached", time.Hour, nil)
		require.NoError(t, err)
		waiter := locktest.Async(testCtx(t), mutexOf(t, operator, "held").Lock)
		eventually(t, "the waiter", func() bool {
			lock, err := operator.Inspect(testCtx(t), "held")
			return err == nil && len(lock.Entries) == 2
		})
		s.SetQuota(t, root+quota.subtree, quota.limits)

		for _, name := range []string{"held", "detached"} {
			lock, err := operator.Inspect(testCtx(t), name)
			require.NoError(t, err)
			err = operator.Break(testCtx(t), name, lock.Entries[0], "hung")
			if _, sealed := errors.AsType[*recipes.BreakPendingError](err); !sealed || name == "held" { // only some quotas refuse a seal
				require.ErrorIs(t, err, recipes.ErrNotNotified)
				require.ErrorContains(t, err, "quota exceeded")
			}
			require.NoError(t, operator.BreakNow(recipes.WithWarnings(testCtx(t), func(error) {}), name, lock.Entries[0], "hung"))
		}
		require.NoError(t, waiter.Granted(t).Unlock(testCtx(t)))
	}
}

func testRemovalIsReported(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	holder, operator := newSession(t, s, root, quiet.TTL), newSession(t, s, root, quiet.TTL)
	reported := make(chan driver.Entry, 2)
	holder.OnRemoval(func(own driver.Entry) { reported <- own })
	updated, removed := enter(t, holder, lockQueue("updated"), nil), enter(t, holder, lockQueue("removed"), nil)
	_, err := holder.Verify(testCtx(t), []driver.Entry{updated, removed})
	require.NoError(t, err)
	_, err = holder.Update(testCtx(t), updated, []byte("new"))
	require.NoError(t, err)
	require.NoError(t, operator.Leave(testCtx(t), removed))
	eventually(t, "the report", func() bool { return len(reported) > 0 })
	require.Equal(t, removed.ID, (<-reported).ID)
	require.False(t, holder.Watches(removed))
}

func testRefusalsLeaveNoNode(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	sess := newSession(t, s, root, quiet.TTL)
	s.SetQuota(t, root, "byteHardLimit=1") // admits containers, which are empty
	_, _, err := sess.Enter(testCtx(t), lockQueue("new"), []byte("value"))
	require.ErrorIs(t, err, driver.ErrRefused)
	_, err = sess.store.Swap(testCtx(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "new"}}, []byte("value"))
	require.ErrorIs(t, err, driver.ErrRefused)
	for _, space := range []string{driver.SpaceLock, driver.SpaceRegister} {
		list, err := sess.zk.children(testCtx(t), root+"/"+space)
		require.NoError(t, err)
		require.Empty(t, list.Names, space)
	}
}

// worstQuotaFinding sets a quota on a node relative to a root that has 4 nodes, and returns what doctor reports.
func worstQuotaFinding(t *testing.T, s *zkserver.Server, node, limits string) checkup.Finding {
	root := rootFor(t) + "/app"
	enter(t, newSession(t, s, root, quiet.TTL), lockQueue("held"), make([]byte, 10_000))
	s.SetQuota(t, path.Join(root, node), limits)
	r := checkup.New(checkup.Options{TTL: quiet.TTL})
	require.NoError(t, Diagnose(testCtx(t), urlFor(s, root), r))
	for _, f := range r.Findings() {
		if f.ID == checkup.Quota {
			return f
		}
	}
	return checkup.Finding{}
}

func testDoctorReportsQuotas(t *testing.T, s *zkserver.Server) {
	for _, c := range []struct {
		node, limits string
		want         checkup.Severity
		text         string
	}{
		{".", "countHardLimit=4", checkup.Critical, "4 of 4 nodes"},
		{".", "countHardLimit=5", checkup.Warning, "will refuse"},
		{".", "countHardLimit=6", checkup.OK, "4 of 6 nodes"},
		{".", "count=4", checkup.Warning, "soft"},
		{".", "count=1,countHardLimit=100", checkup.OK, "4 of 100"},
		{".", "countHardLimit=100,byteHardLimit=10100", checkup.Critical, "10000 of 10100 bytes"},
		{"..", "countHardLimit=5", checkup.Critical, "5 of 5 nodes"},
		{"lock", "countHardLimit=3", checkup.Critical, "/app/lock has 3 of 3"},
		{"../other", "countHardLimit=0", checkup.OK, "no quota"},
	} {
		f := worstQuotaFinding(t, s, c.node, c.limits)
		require.Equal(t, c.want, f.Severity, "%v: %s", c, f.Text)
		require.Contains(t, f.Text, c.text)
	}
}

func testDoctorFindsUnenforcedQuota(t *testing.T, s *zkserver.Server) {
	f := worstQuotaFinding(t, s, "..", "countHardLimit=1")
	require.Equal(t, checkup.Warning, f.Severity)
	require.Contains(t, f.Text, "enforceQuota")
}
