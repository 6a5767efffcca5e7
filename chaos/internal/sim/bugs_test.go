package sim

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// requireFinds runs the seeds of one store until each of the checks has found a violation.
func requireFinds(t *testing.T, seed uint64, mutate func(*database), checks ...string) {
	const maxRuns = 150 // the rarest bug shows in about one run in eight
	for run := 1; run <= maxRuns && len(checks) > 0; run, seed = run+1, seed+2 {
		s := NewScenario(seed)
		s.mutate, s.others = mutate, nil
		out := Run(t, s)
		for _, v := range out.Violations {
			if i := slices.Index(checks, v.Check); i >= 0 {
				t.Logf("run %d found %s: %s", run, v.Check, v.Text)
				checks = slices.Delete(checks, i, i+1)
			}
		}
	}
	require.Empty(t, checks, "these checks found nothing")
}

func TestFindsPlantedBugs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, bug := range map[string]struct {
		plant  func(*database)
		checks []string
	}{
		"early expiry":     {func(d *database) { d.Ops = earlyExpiry{d.Ops} }, []string{"exclusion"}},
		"separate leases":  {func(d *database) { d.Leaser = txmem.New().Backend().Leaser }, []string{"exclusion", "fence", "model"}},
		"stuck lock entry": {func(d *database) { d.Ops = ignoredLeave{d.Ops, driver.SpaceLock} }, []string{"liveness"}},
		"leaked wait":      {func(d *database) { d.Ops = ignoredLeave{d.Ops, driver.SpaceWait} }, []string{"left"}},
		"lost freeze":      {func(d *database) { d.Ops = lostFreeze{d.Ops} }, []string{"freeze"}},
		"unreported break": {func(d *database) { d.Ops, d.WatchInbox = &unreportedBreak{Ops: d.Ops}, false }, []string{"seized", "overlap"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			requireFinds(t, 2, bug.plant, bug.checks...)
		})
	}
}

func TestFindsPlantedBugsOfTheLockAPI(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := NewScenario(2)
	s.onlyCallers = true
	for name, space := range map[string]string{"final": driver.SpaceCanceled, "order": driver.SpaceWait} {
		s.mutate = func(d *database) { d.Ops = hiddenSpace{d.Ops, space} }
		found := false
		for run := 0; run < 30 && !found; run, s.seed = run+1, s.seed+2 {
			found = slices.ContainsFunc(Run(t, s).Violations, func(v check.Violation) bool { return v.Check == name })
		}
		require.True(t, found, name)
	}
}

// hiddenSpace makes the clients' reads of one name in a space return nothing. A watch reports only later changes.
type hiddenSpace struct {
	txstore.Ops
	space string
}

func (o hiddenSpace) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	snapshot, err := o.Ops.Read(ctx, scope)
	if scope.Space == o.space && !scope.Prefix {
		snapshot.Rows = nil
	}
	return snapshot, err
}

func (o hiddenSpace) Get(ctx context.Context, register driver.Queue) (txstore.Row, error) {
	if register.Space == o.space {
		return txstore.Row{}, nil
	}
	return o.Ops.Get(ctx, register)
}

type earlyExpiry struct{ txstore.Ops }

func (o earlyExpiry) Renew(ctx context.Context, session string, ttl time.Duration) (txstore.Renewal, error) {
	return o.Ops.Renew(ctx, session, ttl/2)
}

type ignoredLeave struct {
	txstore.Ops
	space string
}

func (o ignoredLeave) Leave(ctx context.Context, session string, key txstore.Key) error {
	if key.Queue.Space == o.space {
		return nil
	}
	return o.Ops.Leave(ctx, session, key)
}

type lostFreeze struct{ txstore.Ops }

func (o lostFreeze) Swap(ctx context.Context, w txstore.Write) (txstore.Row, error) {
	if w.Register.Space == driver.SpaceFreeze {
		w.Value = nil
	}
	return o.Ops.Swap(ctx, w)
}

// unreportedBreak hides notices from renewals, and keeps reporting the entries that other sessions have removed.
type unreportedBreak struct {
	txstore.Ops
	mu      sync.Mutex
	removed []txstore.Row
}

func (o *unreportedBreak) Leave(ctx context.Context, session string, key txstore.Key) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p, err := o.Locate(ctx, session, key); err == nil && p.Own.Session != session {
		o.removed = append(o.removed, p.Own)
	}
	return o.Ops.Leave(ctx, session, key)
}

func (o *unreportedBreak) Renew(ctx context.Context, session string, ttl time.Duration) (txstore.Renewal, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r, err := o.Ops.Renew(ctx, session, ttl)
	r.Inbox = false
	for _, row := range o.removed {
		if row.Session == session {
			r.Entries = append(r.Entries, row.Key)
		}
	}
	return r, err
}

func TestLeakedGoroutineIsReported(t *testing.T) {
	t.Parallel()
	require.Empty(t, inBubble(t, 41, func() { time.Sleep(time.Hour) }))
	stacks := inBubble(t, 42, func() { go func() { select {} }() })
	require.Contains(t, stacks, "TestLeakedGoroutineIsReported")
	require.Regexp(t, `seed\W+42`, stacks)
}
