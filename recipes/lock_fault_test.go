package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lockFunc acquires the lock "x".
type lockFunc func(ctx context.Context, try bool) (recipes.Held, error)

func lockWith[H recipes.Held](l recipes.Locker[H]) lockFunc {
	return func(ctx context.Context, try bool) (recipes.Held, error) {
		if try {
			return l.TryLock(ctx)
		}
		return l.Lock(ctx)
	}
}

func mutexWith(opts *recipes.MutexOptions) func(faultTest) lockFunc {
	return func(f faultTest) lockFunc { return lockWith(newMutex(f, f.client, "x", opts)) }
}

var lockKinds = map[string]func(faultTest) lockFunc{
	"mutex":    mutexWith(nil),
	"build":    mutexWith(&recipes.MutexOptions{Build: 7}),
	"override": mutexWith(&recipes.MutexOptions{OverrideFreeze: "hotfix"}),
	"reader":   func(f faultTest) lockFunc { return lockWith(noError(f.client.RWMutex("x", nil)).RLocker()) },
	"permits":  func(f faultTest) lockFunc { return lockWith(noError(f.client.Semaphore("x", 3, nil)).Locker(2)) },
	"multi":    func(f faultTest) lockFunc { return lockWith(newMulti(f.T, f.client, "a", "x")) },
	"prompt": func(f faultTest) lockFunc { // releases in the caller's goroutine
		f.store.Prompt = true
		return mutexWith(nil)(f)
	},
	"failover": func(f faultTest) lockFunc { // replaces its first entry
		failOverAfterFirstEntry(f)
		return mutexWith(nil)(f)
	},
	"pool": func(f faultTest) lockFunc {
		lock(f.T, f.other, "taken")
		return lockWith(noError(recipes.NewPool(newMutex(f, f.client, "taken", nil), newMutex(f, f.client, "x", nil))))
	},
}

// A blocker keeps the lock "x" from being granted until unblock is called.
type blocker struct {
	block  func(faultTest) (unblock func())
	freeze bool
	late   bool // blocks just before the caller joins the wait queue
}

func holdX(f faultTest) (release func()) {
	hold := noError(newMutex(f, f.other, "x", nil).Lock(context.Background()))
	return func() { _ = hold.Unlock(context.Background()) }
}

func freezeX(f faultTest) (unfreeze func()) {
	noError(f.other.Freeze(context.Background(), "x", nil))
	return func() { _, _ = f.other.Unfreeze(context.Background(), "x", "") }
}

var blockers = map[string]blocker{
	"free":   {block: func(faultTest) func() { return func() {} }},
	"late":   {block: holdX, late: true},
	"frozen": {block: freezeX, freeze: true},
	"held": {block: func(f faultTest) func() { // the caller's first predecessor is a waiter that gives up
		release := holdX(f)
		locktest.Async(f.within(time.Second), noError(f.other.RWMutex("x", nil)).Lock)
		require.Len(f, f.entries("x"), 2)
		return release
	}},
	"waiting_writer": {block: func(f faultTest) func() {
		rw := noError(f.other.RWMutex("x", nil))
		reader, ctx := locktest.Lock(f, rw.RLock), f.Context()
		go recipes.Do(ctx, rw, func(context.Context, *recipes.Hold) error { return nil }) //nolint:errcheck // only its entry matters
		require.Len(f, f.entries("x"), 2)
		return func() { _ = reader.Unlock(ctx) }
	}},
	"known_freeze": {freeze: true, block: func(f faultTest) func() {
		defer func() { locktest.Unlock(f, lock(f.T, f.client, "unrelated")) }()
		return freezeX(f)
	}},
}

// TestLockSurvivesAnyFault fails each request of each kind of acquisition. The caller must never overtake what blocks it, must
// get an error that names the cause, and must leave nothing behind.
func TestLockSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	for kind := range lockKinds {
		scenarios := map[string]func(injection){}
		for name, b := range blockers {
			for _, try := range []bool{false, true} {
				if kind != "multi" || !b.late { // its first entry is for another lock
					scenarios[fmt.Sprint(name, ", try ", try)] = lockScenario{kind, b, name == "free", try}.run
				}
			}
		}
		t.Run(kind, func(t *testing.T) { injectEachFault(t, scenarios) })
	}
}

type lockScenario struct {
	kind string
	blocker
	free, try bool
}

func (s lockScenario) run(in injection) {
	const blockedFor = 5 * time.Second // so that the waiter must read the freezes again
	acquire := lockKinds[s.kind](in.faultTest)
	var blockedUntil time.Time
	block := func() {
		time.AfterFunc(blockedFor, s.block(in.faultTest))
		blockedUntil = time.Now().Add(blockedFor)
	}
	if !s.late {
		block()
	}
	in.during(func() {
		hold, err := acquire(in.within(outageTime/2), s.try)
		s.checkError(in, err)
		if err != nil {
			return
		}
		s.checkGrant(in, !s.free && time.Now().Before(blockedUntil))
		if err := hold.Unlock(in.within(outageTime / 2)); in.name != "no_reply" || !errors.Is(err, context.DeadlineExceeded) {
			in.requireExplained(err)
		}
	}, func(r hookstore.Request) {
		if s.late && r == (hookstore.Request{Method: "Enter", Space: driver.SpaceLock, N: 1}) {
			block()
		}
	})
	if in.target.Method != "Leave" { // nothing else would remove the entry
		require.LessOrEqual(in, in.fired.Load(), int32(10), "a denied request was retried")
	}

	in.settle()
	require.Empty(in, in.entries("x"))
	require.Empty(in, in.entries("a"))
	locktest.Unlock(in, noError(acquire(in.within(time.Second), false)))
}

func (s lockScenario) checkError(in injection, err error) {
	switch {
	case s.try && !s.free, in.name == "no_reply", in.target.Method == "Leave":
		in.requireExplained(err, recipes.ErrHeld)
	case in.transient && !s.try && !s.freeze && in.follows("Enter", driver.SpaceLock) && in.target.Method != "Enter":
		require.NoError(in, err, "a waiter keeps waiting through failures")
	default:
		in.requireExplained(err)
	}
}

// checkGrant checks that a grant was permitted, and that the writes that must precede it have happened.
func (s lockScenario) checkGrant(in injection, blocked bool) {
	switch {
	case !blocked:
	case s.freeze && in.lasting && in.target.Space == driver.SpaceFreeze: // a client that may not read the freezes ignores them
	case s.freeze && s.kind == "override":
		require.True(in, slices.ContainsFunc(noError(in.other.Acts(in.Context())), func(a recipes.Act) bool { return a.Do == recipes.ActOverride }))
	default:
		in.Fatal("granted while the lock was blocked")
	}
	if s.kind == "build" {
		require.EqualValues(in, 7, noError(in.other.LatestBuild(in.Context(), "x")).Value)
	}
}

// TestSupersededBuildFailsDespiteAnyFault lets a newer build arrive when the caller has passed its first check.
func TestSupersededBuildFailsDespiteAnyFault(t *testing.T) {
	t.Parallel()
	scenario := func(arrive func(faultTest, *recipes.Mutex)) func(injection) {
		return func(in injection) {
			in.store.Filter = func(string, driver.Event) bool { return false } // leaves only the check at the front
			older, newer := buildMutex(in.T, in.client, "x", 7), buildMutex(in.T, in.other, "x", 9)
			arrived := false
			in.during(func() {
				_, err := older.Lock(in.within(outageTime / 2))
				require.Error(in, err)
				in.requireExplained(err, recipes.ErrSuperseded, recipes.ErrHeld)
			}, func(r hookstore.Request) {
				if r.Method == "Enter" && !arrived {
					arrived = true
					arrive(in.faultTest, newer)
				}
			})
			in.settle()
			require.Empty(in, in.entries("x"))
		}
	}
	injectEachFault(t, map[string]func(injection){
		"finished": scenario(func(f faultTest, newer *recipes.Mutex) { locktest.Unlock(f, locktest.Lock(f, newer.Lock)) }),
		"waiting": scenario(func(f faultTest, newer *recipes.Mutex) {
			time.AfterFunc(2*time.Second, holdX(f))
			time.AfterFunc(time.Second, func() {
				_ = newer.Do(f.Context(), func(context.Context, *recipes.Hold) error { return nil }) // the test checks only the older one
			})
		}),
	})
}

// TestBreakNowSucceedsOnlyIfTheEntryIsGone breaks the lock of an owner that ignores the notice.
func TestBreakNowSucceedsOnlyIfTheEntryIsGone(t *testing.T) {
	t.Parallel()
	injectEachFault(t, map[string]func(injection){"deaf": func(in injection) {
		deaf := hookstore.New(in, in.server, nil)
		deaf.Filter = func(string, driver.Event) bool { return false }
		lock(in.T, deaf.Open(in, nil), "x")
		holder := in.entries("x")[0]
		in.during(func() {
			err := in.client.BreakNow(in.within(outageTime/2), "x", holder, "stuck")
			in.requireExplained(err)
			if in.transient && in.follows("Enter", driver.SpaceInbox) {
				require.NoError(in, err)
			}
			if err == nil {
				require.Empty(in, in.entries("x"))
			}
		})
		in.settle()
	}})
}

func TestShortBreakGraceKeepsTheAuditEntry(t *testing.T) {
	simulate(t, func(f faultTest) {
		noError(noError(f.other.Mutex("x", nil)).Lock(f.Context()))
		operator := f.store.Open(f, &recipes.ClientOptions{BreakGrace: time.Millisecond})
		f.store.Always("Swap", driver.SpaceAct, func(ctx context.Context, apply func() error) error {
			if err := retry.Sleep(ctx, time.Second); err != nil {
				return err
			}
			return apply()
		})
		require.NoError(f, operator.Break(f.Context(), "x", f.entries("x")[0], "stuck"))
		require.Len(f, noError(f.other.Acts(f.Context())), 1)
	})
}
