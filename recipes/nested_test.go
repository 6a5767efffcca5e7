package recipes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A wrapper runs work under a recipe with default options, and returns what the recipe reports about it.
type wrapper func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) error

func underLock[H recipes.Held](open func(c *recipes.Client, name string) recipes.Locker[H]) wrapper {
	return func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) error {
		return recipes.Do(ctx, open(c, name), func(ctx context.Context, _ H) error { return work(ctx) })
	}
}

// lockWrappers are the recipes whose hold an operator can break by its name.
var lockWrappers = map[string]wrapper{
	"mutex": underLock(func(c *recipes.Client, name string) recipes.Locker[*recipes.Hold] { return noError(c.Mutex(name, nil)) }),
	"reader": underLock(func(c *recipes.Client, name string) recipes.Locker[*recipes.Hold] {
		return noError(c.RWMutex(name, nil)).RLocker()
	}),
	"semaphore": underLock(func(c *recipes.Client, name string) recipes.Locker[*recipes.Hold] {
		return noError(c.Semaphore(name, 2, nil))
	}),
	"pool": underLock(func(c *recipes.Client, name string) recipes.Locker[*recipes.Hold] {
		return noError(recipes.NewPool[*recipes.Hold](noError(c.Mutex(name, nil))))
	}),
	"multi": underLock(func(c *recipes.Client, name string) recipes.Locker[*recipes.MultiHold] {
		return noError(recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{
			"a": noError(c.Mutex(name, nil)), "b": noError(c.Mutex(name+"/b", nil)),
		}))
	}),
	"election": func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) error {
		return election.Run(ctx, noError(election.New(c, name, nil)), func(ctx context.Context, _ *election.Lead) error { return work(ctx) }, nil)
	},
}

// repeatingWrappers are the recipes that repeat work that has failed. Each returns once it has had the chance to.
var repeatingWrappers = map[string]wrapper{
	"once": func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) (err error) {
		for range 2 {
			_, attempt := noError(recipes.NewOnce[bool](c, name, nil)).Do(ctx, "key", func(ctx context.Context, _ *recipes.Hold) (bool, error) {
				return true, work(ctx)
			})
			err = errors.Join(err, attempt)
		}
		return err
	},
	"queue": func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) error {
		q := noError(recipes.NewQueue[int](c, name, nil))
		noError(q.Put(ctx, 1, nil))
		return forAWhile(ctx, func(ctx context.Context, report func(error)) {
			_ = q.Work(ctx, func(ctx context.Context, _ *recipes.Item[int]) error { return work(ctx) },
				&recipes.WorkOptions{Notify: func(e recipes.WorkEvent) { report(e.Result) }})
		})
	},
	"job": func(ctx context.Context, c *recipes.Client, name string, work func(context.Context) error) error {
		return forAWhile(ctx, func(ctx context.Context, report func(error)) {
			cron := time.Now().UTC().Add(2 * time.Minute).Format("4 15 * * *")
			j := noError(job.New(c, name, &job.Options{Cron: cron, Delivery: job.AtLeastOnce}))
			_ = j.Run(ctx, func(ctx context.Context, _ *job.Run) error {
				err := work(ctx)
				report(err)
				return err
			})
		})
	},
}

// forAWhile runs a loop for ten minutes, and returns the errors that it reports.
func forAWhile(ctx context.Context, loop func(ctx context.Context, report func(error))) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	reports := make(chan error, 100)
	loop(ctx, func(err error) { reports <- err })
	for len(reports) > 0 {
		err = errors.Join(err, <-reports)
	}
	return err
}

// A nesting is a client whose work runs under two recipes.
type nesting struct {
	*testing.T
	link             *memory.Link
	client, operator *recipes.Client
}

func eachNesting(t *testing.T, inners map[string]wrapper, test func(n nesting, outer, inner wrapper)) {
	t.Parallel()
	for _, outers := range []map[string]wrapper{lockWrappers, repeatingWrappers} {
		for outerName, outer := range outers {
			for innerName, inner := range inners {
				t.Run(innerName+" in "+outerName, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						n, server := nesting{T: t, link: &memory.Link{}}, memory.NewServer()
						n.client = noError(memory.Open(server, &memory.Options{Link: n.link, Client: *quietWarnings}))
						n.operator = noError(memory.Open(server, nil))
						defer n.operator.Close()
						defer n.client.Close()
						test(n, outer, inner)
					})
				})
			}
		}
	}
}

func (n nesting) stall(d time.Duration) {
	n.link.StallBoth()
	time.AfterFunc(d, n.link.Resume)
}

func TestNestedWorkSurvivesAStall(t *testing.T) {
	inners := map[string]wrapper{"once": repeatingWrappers["once"]}
	for name, inner := range lockWrappers {
		inners[name] = inner
	}
	eachNesting(t, inners, func(n nesting, outer, inner wrapper) {
		runs := 0
		require.NoError(n, outer(n.Context(), n.client, "outer", func(ctx context.Context) error {
			return inner(ctx, n.client, "inner", func(context.Context) error {
				runs++
				n.stall(7 * time.Second)
				return nil
			})
		}))
		require.Equal(n, 1, runs)
		time.Sleep(7 * time.Second)
		for _, o := range noError(n.operator.Objects(n.Context(), recipes.Filter{})) {
			require.Empty(n, o.Entries, "the release of %s continues in the background", o.Name)
		}
	})
}

// TestNestedWorkSurvivesAStallDuringAShutdown finishes the work within the grace period, which the release outlasts.
func TestNestedWorkSurvivesAStallDuringAShutdown(t *testing.T) {
	for _, name := range []string{"queue", "job"} {
		synctest.Test(t, func(t *testing.T) {
			n := nesting{T: t, link: &memory.Link{}}
			n.client = noError(memory.Open(memory.NewServer(), &memory.Options{Link: n.link, Client: *quietWarnings}))
			defer n.client.Close()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			require.NoError(t, repeatingWrappers[name](ctx, n.client, "outer", func(ctx context.Context) error {
				err := lockWrappers["mutex"](ctx, n.client, "inner", func(context.Context) error {
					stop()
					time.Sleep(3 * time.Second)
					n.stall(6 * time.Second)
					return nil
				})
				return errors.Join(err, ctx.Err())
			}), name)
		})
	}
}

// TestNestedWorkReportsABreak breaks the inner lock during the first run. The enclosing function follows the guide.
func TestNestedWorkReportsABreak(t *testing.T) {
	eachNesting(t, lockWrappers, func(n nesting, outer, inner wrapper) {
		for _, result := range []error{nil, errors.New("interrupted")} {
			runs, name := 0, map[bool]string{true: "finished", false: "interrupted"}[result == nil]
			err := outer(n.Context(), n.client, name, func(ctx context.Context) error {
				err := inner(ctx, n.client, "inner", func(ctx context.Context) error {
					runs++
					if runs > 1 {
						return nil
					}
					holder := noError(n.operator.Inspect(ctx, "inner")).Entries[0]
					go func() { assert.NoError(n, n.operator.Break(n.Context(), "inner", holder, "stuck")) }()
					<-ctx.Done()
					return result
				})
				lost, ok := errors.AsType[*recipes.LostError](err)
				assert.Equal(n, runs == 1, ok, "got %v", err)
				if ok && lost.Succeeded {
					return nil
				}
				return err
			})
			require.ErrorIs(n, err, result)
			require.True(n, runs == 1 || result != nil, "finished work ran %d times", runs)
			time.Sleep(time.Minute)
		}
	})
}

func TestDoTellsALossFromAnUnconfirmedRelease(t *testing.T) {
	for name, tc := range map[string]struct {
		during func(nesting, *memory.Server)
		lost   bool
	}{
		"the session expires after the work":  {func(n nesting, _ *memory.Server) { time.Sleep(time.Second); n.stall(time.Minute) }, false},
		"the session expires during the work": {func(n nesting, _ *memory.Server) { n.stall(time.Minute); time.Sleep(5 * time.Second) }, true},
		"the session is revoked unnoticed":    {func(n nesting, s *memory.Server) { s.Expire(n.client.SessionID()) }, true},
	} {
		for wrapperName, wrap := range lockWrappers {
			t.Run(name+"/"+wrapperName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n, server := nesting{T: t, link: &memory.Link{}}, memory.NewServer()
					n.client = noError(memory.Open(server, &memory.Options{TTL: 4 * time.Second, Link: n.link})) // expires before Do stops waiting
					defer n.client.Close()
					defer time.Sleep(time.Minute)
					var warning error
					ctx := recipes.WithWarnings(t.Context(), func(err error) { warning = err })
					err := wrap(ctx, n.client, "a", func(context.Context) error { tc.during(n, server); return nil })
					if lost, ok := errors.AsType[*recipes.LostError](err); tc.lost {
						require.True(t, ok && lost.Succeeded, "got %v", err)
					} else {
						require.NoError(t, err)
						require.ErrorIs(t, warning, recipes.ErrUnavailable)
					}
				})
			})
		}
	}
}

func TestUnlockAfterTheDeadlineReportsALoss(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.pauseKeepalive()
		require.ErrorIs(f, noError(f.client.Mutex("a", nil)).Do(f.Context(), func(context.Context, *recipes.Hold) error {
			time.Sleep(2 * ttl)
			return nil
		}), recipes.ErrLost)
	})
}
