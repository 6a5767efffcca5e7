package problems

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// lostHold returns a hold that was acquired an hour before start, and lost the given number of seconds after it.
func lostHold(name, host string, pid, seconds int) recipes.HoldRecord {
	since := start.Add(-time.Hour)
	return recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: name, ID: name + host, Token: 1, Owner: recipes.Owner{Program: "app", Host: host, PID: pid},
		Since: since, Granted: recipes.Moment{At: since}, Ended: recipes.Moment{At: second(seconds)}, End: recipes.EndSession,
	}
}

func second(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }

func (c *simulation) lose(holds ...recipes.HoldRecord) {
	for _, h := range holds {
		c.runUntil(h.Ended.At.Sub(start))
		c.Ended(etcd, h, c.now)
	}
}

// causes returns the kind of each problem's cause by name, and the number of distinct causes.
func (c *simulation) causes() (kinds map[string]CauseKind, n int) {
	kinds, ids := map[string]CauseKind{}, map[string]bool{}
	for _, p := range c.Problems() {
		kinds[p.Name] = ""
		if p.Cause != nil {
			kinds[p.Name], ids[p.Cause.ID] = p.Cause.Kind, true
		}
	}
	return kinds, len(ids)
}

func TestOutageIsTheCauseOfItsLosses(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.lose(lostHold("before", "a", 1, 0))
	c.Backend(etcd, second(100), "timeout", second(100))
	c.lose(lostHold("during", "b", 1, 130))
	require.Equal(t, "the backend has been unreachable since 2026-03-01T03:01:40Z", c.Advance(c.now)[0].Problem.Cause.Text)
	c.Backend(etcd, time.Time{}, "", second(140))
	c.Backend(etcd, second(150), "timeout", second(150)) // it flaps
	c.Backend(etcd, time.Time{}, "", second(160))
	acquiredLater := lostHold("acquired later", "c", 1, 180)
	acquiredLater.Since = second(165)
	c.lose(lostHold("after", "b", 2, 170), acquiredLater, lostHold("much later", "d", 1, 300))
	kinds, n := c.causes()
	require.Equal(t, map[string]CauseKind{"before": "", "during": CauseOutage, "after": CauseOutage, "acquired later": "", "much later": ""}, kinds)
	require.Equal(t, 1, n)
	require.Equal(t, "the backend was unreachable from 2026-03-01T03:01:40Z to 2026-03-01T03:02:40Z", c.Problems()[1].Cause.Text)
}

func TestConnectingAndReconnectingAreNotOutages(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.Backend(etcd, start, "", start)
	c.Backend(etcd, time.Time{}, "", second(5))
	c.Backend(etcd, second(6), "reset", second(6))
	c.Backend(etcd, time.Time{}, "", second(7))
	c.lose(lostHold("a", "a", 1, 8))
	require.Nil(t, c.Problems()[0].Cause)
	revision := c.Revision()
	c.RememberOutage(Source{Name: "other"}, second(-30), start, c.now)
	require.Equal(t, revision, c.Revision())
	c.RememberOutage(etcd, second(-30), start, c.now)
	require.NotEqual(t, revision, c.Revision())
	require.Equal(t, CauseOutage, c.Problems()[0].Cause.Kind)
}

func TestHostIsTheCauseOfItsLosses(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	restarted, detached := lostHold("restarted", "dead", 3, 30), lostHold("detached", "dead", 4, 31)
	restarted.Since, detached.Reason = second(10), recipes.ReasonDetached+"2026-03-01T03:00:31Z"
	c.lose(lostHold("a", "dead", 1, 0), lostHold("alone", "other", 1, 1), lostHold("b", "dead", 2, 20), restarted, detached,
		lostHold("p1", "up", 1, 40), lostHold("p2", "up", 1, 40), lostHold("u1", "", 1, 41), lostHold("u2", "", 2, 41), lostHold("later", "other", 2, 70))
	kinds, n := c.causes()
	require.Equal(t, map[string]CauseKind{
		"a": CauseHost, "b": CauseHost, "p1": CauseProcess, "p2": CauseProcess, "alone": "", "restarted": "", "detached": "", "u1": "", "u2": "", "later": "",
	}, kinds)
	require.Equal(t, 2, n)

	c.runUntil(LostFor + 10*time.Second)
	c.lose(lostHold("new", "new", 1, 911))
	kinds, _ = c.causes()
	require.NotContains(t, kinds, "a")
	require.Equal(t, CauseHost, kinds["b"], "the last loss keeps its cause, and thus its acknowledgement")
}

func TestLossNamesTheHolderAndNotItsWaiter(t *testing.T) {
	t.Parallel()
	holder, successor := lostHold("a", "holder", 1, 0), lostHold("a", "next", 1, 8)
	successor.Token, successor.Granted = 2, holder.Ended
	unconfirmed, replayed := successor, successor
	unconfirmed.Reason, replayed.Granted.After = recipes.ReasonUnconfirmed, second(-60)
	blamed := func(holds ...recipes.HoldRecord) (text string) {
		c := newSimulation(Defaults())
		for _, h := range holds {
			c.Ended(etcd, h, second(8))
		}
		for _, p := range c.Problems() {
			text += p.Text
		}
		return text
	}
	require.Empty(t, blamed(unconfirmed))
	for _, waiter := range []recipes.HoldRecord{unconfirmed, replayed} {
		require.Contains(t, blamed(holder, waiter), "lost by app@holder")
		require.Contains(t, blamed(waiter, holder), "lost by app@holder")
	}
	require.Contains(t, blamed(holder, successor), "lost by app@next", "it did acquire the lock")
	require.Contains(t, blamed(successor, holder), "lost by app@next")
}
