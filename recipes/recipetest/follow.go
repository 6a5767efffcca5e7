package recipetest

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

// A Past collects the events from [recipes.Client.Follow]. It is safe for concurrent use.
type Past struct {
	mu         sync.Mutex
	holds      map[string]recipes.HoldRecord // by object and ID
	acts       []recipes.Act
	deadlocks  []recipes.DeadlockRecord
	identities map[string]bool // of all reported holds
	position   recipes.Position
	synced     int
	done       chan struct{}
	err        error
}

// A Follower is a client whose history a [Past] can collect.
type Follower interface {
	Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error]
}

// Follow collects the client's history until the test ends or stop is called. stop returns after the last
// event has been collected.
func Follow(t testing.TB, c Follower, from recipes.Position) (p *Past, stop func()) {
	t.Helper()
	p = &Past{holds: map[string]recipes.HoldRecord{}, identities: map[string]bool{}, done: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	stop = func() {
		cancel()
		await(t, p.done, "Follow to return after its context was canceled")
		require.NoError(t, p.err)
	}
	t.Cleanup(stop)
	go func() {
		defer close(p.done)
		for ev, err := range c.Follow(ctx, from) {
			p.apply(ev, err)
		}
	}()
	eventually(t, "the history to be up to date", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.synced > 0
	})
	return p, stop
}

func (p *Past) apply(ev recipes.Event, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = err
	switch ev.Type {
	case recipes.EventHold:
		p.holds[ev.Hold.Name+"/"+ev.Hold.Part+"/"+ev.Hold.ID] = ev.Hold
		p.identities[fmt.Sprint(ev.Hold.Name, ev.Hold.Part, ev.Hold.ID, ev.Hold.Session, ev.Hold.Token, ev.Hold.Since.UnixMicro())] = true
	case recipes.EventDeadlock:
		p.applyDeadlock(ev.Deadlock)
	case recipes.EventAct:
		p.acts = append(p.acts, ev.Act)
	case recipes.EventSynced:
		p.synced++
	case recipes.EventReached:
		p.position = ev.Position
	}
}

// Position returns the position up to which all events have been received.
func (p *Past) Position() recipes.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.position
}

// Holds returns the holds of the named object, oldest first.
func (p *Past) Holds(name string) (holds []recipes.HoldRecord) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, hold := range p.holds {
		if hold.Name == name {
			holds = append(holds, hold)
		}
	}
	slices.SortFunc(holds, func(a, b recipes.HoldRecord) int { return int(a.Token>>1) - int(b.Token>>1) })
	return holds
}

// Lines returns a one-line description of each hold of the named object.
func (p *Past) Lines(name string) (lines []string) {
	for _, hold := range p.Holds(name) {
		line := fmt.Sprintf("%s %s", hold.Kind, hold.Owner.Label)
		if hold.Part != "" {
			line += " " + hold.Part
		}
		switch {
		case hold.Granted.IsZero():
			line += " waits"
		case !hold.Granted.Exact():
			line += " holds since some time"
		default:
			line += " holds"
		}
		if !hold.Ended.IsZero() {
			line += ", " + string(hold.End)
			if !hold.Ended.Exact() {
				line += " some time"
			}
		}
		if hold.Reason != "" {
			line += fmt.Sprintf(" by %s: %s", hold.By.Label, hold.Reason)
		}
		lines = append(lines, line)
	}
	return lines
}

// Shows waits until [Past.Lines] returns the given lines.
func (p *Past) Shows(t testing.TB, name string, lines ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the history of %s to be %q", name, lines), func() bool { return slices.Equal(lines, p.Lines(name)) })
}

// Acts returns a one-line description of each audit entry, without duplicates.
func (p *Past) Acts() (lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.acts {
		line := strings.TrimSpace(fmt.Sprintf("%s %s %s by %s: %s %s %s", a.Do, a.Kind, a.Name, a.By.Label, a.Reason, a.Before, a.After))
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// hasJournal reports whether the store reports every change.
func (env *testEnv) hasJournal(p *Past) bool { return env.limits.Journal || p.Position().Service != "" }

// reportsEndings reports whether the store reports how the holds of locks end.
func (env *testEnv) reportsEndings(p *Past) bool { return env.limits.Endings || env.hasJournal(p) }

func testFollow(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := testContext(t)
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	operator := env.client(t, Options{Label: "operator"})
	early := lock(t, mutex(t, a, "early"))
	p, _ := Follow(t, operator, recipes.Position{})
	p.Shows(t, "early", "mutex a holds since some time")

	ended := func(how recipes.Ending) string {
		if !env.reportsEndings(p) {
			return ", unknown"
		}
		return ", " + string(how)
	}
	eventually(t, "a position", func() bool { return !p.Position().At.IsZero() })
	unlock(t, early)
	p.Shows(t, "early", "mutex a holds since some time"+ended(recipes.EndReleased))

	hold := lock(t, mutex(t, a, "broken"))
	next := lockAsync(ctx, mutex(t, b, "broken"))
	p.Shows(t, "broken", "mutex a holds", "mutex b waits")
	require.NoError(t, operator.Break(ctx, "broken", env.entry(t, operator, "broken", 0), "it hangs"))
	require.NoError(t, next.Wait(t).Err)
	require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
	eventually(t, "the break to be reported", func() bool {
		return slices.Contains(p.Acts(), "break lock broken by operator: it hangs holder "+a.Owner().String())
	})
	eventually(t, "the next hold to be reported", func() bool { return !p.Holds("broken")[1].Granted.IsZero() })
	if env.reportsEndings(p) {
		p.Shows(t, "broken", "mutex a holds, broken by operator: it hangs", "mutex b holds")
	}
	env.server.Expire(t, b.SessionID())
	await(t, next.Hold.Context().Done(), "the loss")
	eventually(t, "the end of the hold to be reported", func() bool {
		holds := p.Holds("broken")
		return len(holds) == 2 && !holds[1].Ended.IsZero()
	})
	holds := p.Holds("broken")
	require.Equal(t, hold.Token(), holds[0].Token)
	require.Equal(t, next.Hold.Token(), holds[1].Token)
	require.False(t, holds[1].Granted.At.Before(holds[0].Ended.At), "%+v", holds)
	if env.reportsEndings(p) {
		require.Equal(t, recipes.EndSession, holds[1].End)
	}
}

// testCloseAfterRelease closes clients whose releases continue in the background. None of them has lost a lock.
func testCloseAfterRelease(t *testing.T, env *testEnv) {
	p, _ := Follow(t, env.client(t, Options{}), recipes.Position{})
	if !env.reportsEndings(p) {
		t.Skip("the store does not report how holds end")
	}
	observed := func(name string) {
		eventually(t, "the hold to be reported", func() bool { return len(p.Holds(name)) == 1 })
	}
	unlockAsync := func(opts *recipes.MutexOptions) func(*recipes.Client, string) {
		return func(c *recipes.Client, name string) {
			hold := lock(t, mutexWith(t, c, name, opts))
			observed(name)
			_ = hold.Unlock(canceledContext()) // it may or may not be confirmed already
		}
	}
	lock(t, mutex(t, env.client(t, Options{}), "taken"))
	for name, release := range map[string]func(c *recipes.Client, name string){
		"canceled": unlockAsync(nil),
		"min-hold": unlockAsync(&recipes.MutexOptions{MinHold: time.Hour}),
		"retained": unlockAsync(&recipes.MutexOptions{Retain: time.Hour}),
		"multi": func(c *recipes.Client, name string) {
			multi, err := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{name: mutex(t, c, name), "taken": mutex(t, c, "taken")})
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(testContext(t))
			defer cancel()
			waiter := locktest.Async(ctx, multi.Lock)
			observed(name)
			cancel()
			require.Error(t, waiter.Wait(t).Err)
		},
	} {
		c := env.open(t)
		release(c, name)
		require.NoError(t, c.Close())
		eventually(t, "the end of the hold to be reported", func() bool { return p.Holds(name)[0].End != "" })
		require.Equal(t, recipes.EndReleased, p.Holds(name)[0].End, name)
	}
}

// testFollowDeadWaiter lets two waiters reach the front after a long wait. Only one of them is there to take the lock.
func testFollowDeadWaiter(t *testing.T, env *testEnv) {
	holder, link := env.client(t, Options{}), env.server.Link(t)
	p, _ := Follow(t, holder, recipes.Position{})
	if !env.reportsEndings(p) {
		t.Skip("the store does not report how holds end")
	}
	dead, alive := env.client(t, Options{Link: link}), env.client(t, Options{})
	hold := lock(t, mutex(t, holder, "l"))
	lockAsync(testContext(t), mutex(t, dead, "l"))
	env.waitForEntries(t, holder, "l", 2)
	next := lockAsync(testContext(t), mutex(t, alive, "l"))
	eventually(t, "a long wait", func() bool {
		holds := p.Holds("l")
		return len(holds) == 3 && time.Since(holds[2].Since) > 2*time.Second
	})
	env.flushRequests(t, dead)
	session := dead.SessionID()
	link.StallBoth()
	unlock(t, hold)
	eventually(t, "the first waiter to be at the front", func() bool { return !p.Holds("l")[1].Granted.IsZero() })
	env.server.Expire(t, session)
	require.NoError(t, next.Wait(t).Err)
	eventually(t, "the holder to confirm its acquisition", func() bool {
		l := inspect(t, holder, "l")
		return l.HeldSince.After(l.Entries[0].Since)
	})
	lock(t, mutex(t, holder, "later"))
	eventually(t, "the history to catch up", func() bool { return len(p.Holds("later")) == 1 })
	env.server.Expire(t, alive.SessionID())
	eventually(t, "the end of the last hold to be reported", func() bool { return p.Holds("l")[2].End != "" })
	holds := p.Holds("l")
	require.Equal(t, []any{recipes.EndSession, recipes.ReasonUnconfirmed}, []any{holds[1].End, holds[1].Reason})
	require.Equal(t, []any{recipes.EndSession, ""}, []any{holds[2].End, holds[2].Reason})
}

func testFollowItems(t *testing.T, env *testEnv) {
	ctx := testContext(t)
	a := env.client(t, Options{Label: "a"})
	p, _ := Follow(t, a, recipes.Position{})
	q := workQueue[string](t, a, &recipes.QueueOptions{MaxAttempts: 2})
	for _, settle := range []func(*recipes.Item[string]) error{
		func(i *recipes.Item[string]) error { return i.Return(ctx, 0) },
		func(i *recipes.Item[string]) error { return i.Return(ctx, 0) }, // uses the last attempt
		func(i *recipes.Item[string]) error { return i.Ack(ctx) },
	} {
		if len(p.Holds("work")) != 1 {
			put(t, q, "x", &recipes.PutOptions{ID: fmt.Sprint("item-", len(p.Holds("work")))})
		}
		item := take(t, q)
		before := len(p.Holds("work"))
		eventually(t, "the claim to be reported", func() bool {
			holds := p.Holds("work")
			return len(holds) > 0 && holds[len(holds)-1].Token == item.Token() || len(holds) > before
		})
		require.NoError(t, settle(item))
		eventually(t, "the end of the claim to be reported", func() bool {
			holds := p.Holds("work")
			return !holds[len(holds)-1].Ended.IsZero()
		})
	}
	if env.hasJournal(p) {
		require.Equal(t, []string{"queue a item-0 holds, returned", "queue a item-0 holds, dead", "queue a item-2 holds, done"}, p.Lines("work"))
	}
}

func testActs(t *testing.T, env *testEnv) {
	ctx := testContext(t)
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	p, _ := Follow(t, b, recipes.Position{})
	require.NoError(t, a.NoteAct(ctx, recipes.Act{Do: recipes.ActLimit, Kind: recipes.KindLimiter, Name: "api", Before: "5/s", After: "8/s", Reason: "a\nsale"}))
	eventually(t, "the audit entry to be reported", func() bool { return len(p.Acts()) == 1 })
	for i := range 120 {
		require.NoError(t, a.NoteAct(ctx, recipes.Act{Do: recipes.ActRemove, Kind: recipes.KindRegister, Name: fmt.Sprint("r", i)}))
	}
	eventually(t, "all audit entries to be reported", func() bool { return len(p.Acts()) == 121 })
	require.Equal(t, `limit limiter api by a: a\nsale 5/s 8/s`, p.Acts()[0])
	acts, err := b.Acts(ctx)
	require.NoError(t, err)
	require.Len(t, acts, 121)
	require.Equal(t, "r119", acts[0].Name, "the latest entry comes first")
	late, _ := Follow(t, b, recipes.Position{})
	eventually(t, "a later stream to report all audit entries", func() bool { return len(late.Acts()) == 121 })
	require.ErrorIs(t, a.NoteAct(ctx, recipes.Act{}), recipes.ErrInvalid)
	require.Empty(t, listObjects(t, a, recipes.Filter{}), "the audit log is not listed as an object")
}
