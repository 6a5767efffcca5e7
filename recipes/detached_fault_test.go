package recipes_test

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func acquireX(f faultTest, d time.Duration, opts *recipes.DetachedOptions) recipes.HoldKey {
	return noError(f.other.AcquireDetached(f.Context(), "x", d, opts)).Key
}

// TestDetachedAcquireSurvivesAnyFault checks that a hold outlives its client and takes no other entry with it, and that a
// failed call leaves nothing that its caller cannot undo.
func TestDetachedAcquireSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	for mode, sharesSession := range map[string]bool{"own_session": false, "shared_session": true} {
		scenarios := map[string]func(injection){}
		for _, name := range []string{"free", "held", "known_freeze"} {
			for _, id := range []string{"", "run"} {
				scenarios[fmt.Sprintf("%s, ID %q", name, id)] = func(in injection) {
					in.store.SharesSession = sharesSession
					in.client = in.store.Open(in, quietWarnings)
					time.AfterFunc(3*time.Second, blockers[name].block(in.faultTest))
					checkDetachedAcquire(in, id)
				}
			}
		}
		t.Run(mode, func(t *testing.T) { injectEachFault(t, scenarios) })
	}
}

func checkDetachedAcquire(in injection, id string) {
	var hold recipes.DetachedHold
	var err error
	in.during(func() {
		hold, err = in.client.AcquireDetached(in.within(outageTime/2), "x", time.Hour, &recipes.DetachedOptions{ID: id})
	})
	if in.name != "no_reply" && in.target.Method != "Leave" {
		in.requireExplained(err)
	}
	if err == nil && !errors.Is(in.err, recipes.ErrLost) && (!in.lasting || in.target.Method != "Leave") {
		require.NoError(in, in.client.Close())
		in.settle()
		require.Len(in, in.entries("x"), 1)
		require.Empty(in, in.list(driver.SpaceWait))
		noError(in.other.RenewDetached(in.Context(), hold.Key, time.Hour))
	}
	in.settle()
	if hold.Key != (recipes.HoldKey{}) {
		noError(in.other.ReleaseDetached(in.Context(), hold.Key))
	} else if id != "" && in.name != "denied" {
		_, _, err := in.other.CancelDetached(in.Context(), id, "x")
		require.NoError(in, err)
	}
	require.Empty(in, in.entries("x"))
}

// TestDetachedHoldSurvivesAnyFault checks that each call on an existing hold retries, and succeeds only if it took effect.
func TestDetachedHoldSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	withID := &recipes.DetachedOptions{ID: "run"}
	scenario := func(survives bool, call func(ctx context.Context, c *recipes.Client, key recipes.HoldKey) error) func(injection) {
		return func(in injection) {
			key := acquireX(in.faultTest, 5*time.Minute, withID)
			in.client.Connect(in.Context()) //nolint:errcheck // some faults need a session
			var err error
			in.during(func() { err = call(in.within(outageTime/2), in.client, key) })
			in.requireExplained(err)
			if in.transient {
				require.NoError(in, err)
			}
			if err == nil && survives {
				time.Sleep(10 * time.Minute)
			}
			if err == nil {
				require.Equal(in, survives, len(in.entries("x")) == 1)
			}
			in.settle()
		}
	}
	injectEachFault(t, map[string]func(injection){
		"renew": scenario(true, func(ctx context.Context, c *recipes.Client, key recipes.HoldKey) error {
			_, err := c.RenewDetached(ctx, key, time.Hour)
			return err
		}),
		"reuse": scenario(true, func(ctx context.Context, c *recipes.Client, key recipes.HoldKey) error {
			hold, err := c.AcquireDetached(ctx, "x", time.Hour, withID)
			return unless(err, hold.Key == key && hold.Reused)
		}),
		"attach": scenario(true, func(ctx context.Context, c *recipes.Client, key recipes.HoldKey) error {
			_, err := c.AttachDetached(ctx, key, time.Hour)
			return err
		}),
		"release": scenario(false, func(ctx context.Context, c *recipes.Client, key recipes.HoldKey) error {
			released, err := c.ReleaseDetached(ctx, key)
			return unless(err, released)
		}),
		"cancel": scenario(false, func(ctx context.Context, c *recipes.Client, _ recipes.HoldKey) error {
			released, _, err := c.CancelDetached(ctx, "run", "x")
			return unless(err, len(released) == 1)
		}),
	})
}

// unless returns err, or an error that no fault explains if the call has succeeded with a wrong result.
func unless(err error, correct bool) error {
	if err == nil && !correct {
		return errors.New("wrong result")
	}
	return err
}

// TestStaleKeyChangesNothing ends a hold at each step of a call with its key, and gives the lock to the next owner.
func TestStaleKeyChangesNothing(t *testing.T) {
	for name, call := range map[string]func(faultTest, recipes.HoldKey) error{
		"renew": func(f faultTest, key recipes.HoldKey) error {
			_, err := f.client.RenewDetached(f.Context(), key, time.Hour)
			return err
		},
		"release": func(f faultTest, key recipes.HoldKey) error {
			_, err := f.client.ReleaseDetached(f.Context(), key)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			interleave(t, func(f faultTest, race func(action, rival func())) {
				key := acquireX(f, time.Minute, nil)
				var next recipes.HoldKey
				race(func() {
					if err := call(f, key); !errors.Is(err, recipes.ErrLost) {
						require.NoError(f, err)
					}
				}, func() {
					noError(f.other.ReleaseDetached(f.Context(), key))
					next = acquireX(f, time.Minute, nil)
				})
				if next != (recipes.HoldKey{}) {
					require.Len(f, f.entries("x"), 1)
					time.Sleep(2 * time.Minute)
					require.Empty(f, f.entries("x"))
				}
			})
		})
	}
}

// TestKeyNeedsBothItsIDAndItsToken uses keys as a restore can produce them, after which a store repeats tokens or IDs.
func TestKeyNeedsBothItsIDAndItsToken(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Minute, nil)
		id := f.entries("x")[0].ID
		release := func(id string, token uint64) bool {
			prefix, body := strconv.FormatUint(token, 10), strings.Join([]string{"q", f.client.Engine(), id, "x"}, "\x00")
			data := binary.BigEndian.AppendUint32([]byte(body), crc32.ChecksumIEEE([]byte(prefix+body)))
			return noError(f.client.ReleaseDetached(f.Context(), noError(recipes.ParseHoldKey(prefix+"."+base64.RawURLEncoding.EncodeToString(data)))))
		}
		require.False(f, release(id, key.Token()-1))
		require.False(f, release("1"+id, key.Token()))
		require.True(f, release(id, key.Token()))
	})
}

func TestRenewalOfAHoldThatHasJustEnded(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Minute, nil)
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.Before(func() { noError(f.other.ReleaseDetached(f.Context(), key)) }))
		_, err := f.client.RenewDetached(f.within(time.Minute), key, time.Hour)
		require.ErrorIs(f, err, recipes.ErrLost)
	})
}

// otherEngine is a store under another name.
type otherEngine struct{ *hookstore.Store }

func (otherEngine) Engine() string { return "other" }

// TestUnusableKeyIsNotAnEndedHold checks that a release does not report success for a hold that it cannot see.
func TestUnusableKeyIsNotAnEndedHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		queued := acquireX(f, time.Minute, nil)
		leases := noError(memory.OpenLeases(&memory.LeaseServer{}, nil))
		defer func() { _ = leases.Close() }()
		lease := noError(leases.AcquireDetached(f.Context(), "x", time.Minute, nil)).Key
		elsewhere := newClient(f, otherEngine{f.store})
		defer elsewhere.Close()
		for _, tc := range []struct {
			client interface {
				ReleaseDetached(context.Context, recipes.HoldKey) (bool, error)
				RenewDetached(context.Context, recipes.HoldKey, time.Duration) (recipes.DetachedHold, error)
			}
			key recipes.HoldKey
		}{{elsewhere, queued}, {leases, queued}, {f.client, lease}, {f.client, recipes.HoldKey{}}} {
			_, err := tc.client.ReleaseDetached(f.Context(), tc.key)
			require.ErrorIs(f, err, recipes.ErrInvalid)
			_, err = tc.client.RenewDetached(f.Context(), tc.key, time.Minute)
			require.ErrorIs(f, err, recipes.ErrInvalid)
		}
		_, err := leases.AcquireDetached(f.Context(), "y", time.Minute, &recipes.DetachedOptions{Build: 7})
		require.ErrorIs(f, err, errors.ErrUnsupported, "the number would be ignored")
	})
}

func TestReusedHoldMustHaveTheSameBuild(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Hour, &recipes.DetachedOptions{ID: "run", Build: 7})
		_, err := f.client.AcquireDetached(f.Context(), "x", time.Hour, &recipes.DetachedOptions{ID: "run", Build: 6})
		require.ErrorIs(f, err, recipes.ErrConflict)
		require.Equal(f, key, acquireX(f, time.Hour, &recipes.DetachedOptions{ID: "run", Build: 7}))
	})
}

func TestBreakDuringTheFirstExtension(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.After(func() {
			require.NoError(f, f.other.BreakNow(f.Context(), "x", f.entries("x")[0], "stuck"))
			synctest.Wait()
		}))
		_, err := f.client.AcquireDetached(f.Context(), "x", time.Hour, nil)
		locktest.RequireLost(f, err, recipes.LostBroken)
	})
}

// TestExpiryDuringTheFirstExtensionIsNoBreak delays the request until the hold has ended. A caller would give up after a break.
func TestExpiryDuringTheFirstExtensionIsNoBreak(t *testing.T) {
	for d, reason := range map[time.Duration]recipes.Reason{time.Second: recipes.LostUnknown, time.Hour: recipes.LostBroken} {
		simulate(t, func(f faultTest) {
			f.store.Once(f, "Extend", driver.SpaceLock, hookstore.Before(func() {
				time.Sleep(time.Second)
				f.removeEntry(f.list(driver.SpaceLock)[0])
				time.Sleep(10 * time.Second)
			}))
			_, err := f.client.AcquireDetached(f.Context(), "x", d, nil)
			locktest.RequireLost(f, err, reason)
		})
	}
}

// TestTwinsShareOneMemberOfAPool starts a retry at each step of the first attempt. The retry prefers the other member.
func TestTwinsShareOneMemberOfAPool(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"x", "y"}, {"y", "x"}} {
		interleave(t, func(f faultTest, race func(action, rival func())) {
			acquire := func(c *recipes.Client, names ...string) func(context.Context) (recipes.DetachedHold, error) {
				return func(ctx context.Context) (recipes.DetachedHold, error) {
					return c.AcquireAnyDetached(ctx, names, time.Hour, &recipes.DetachedOptions{ID: "run"})
				}
			}
			var first recipes.DetachedHold
			retries := make(chan *locktest.Attempt[recipes.DetachedHold], 1)
			race(func() { first = locktest.Lock(f, acquire(f.client, names...)) }, func() {
				retries <- locktest.Async(f.Context(), acquire(f.other, names[1], names[0]))
				time.Sleep(10 * time.Millisecond)
			})
			if len(retries) > 0 {
				require.Equal(f, first.Key, (<-retries).Granted(f).Key)
			}
			require.Len(f, append(f.entries("x"), f.entries("y")...), 1)
		})
	}
}

// TestDetachedHoldTakesNoOtherEntryAlong delays the removal of the waiter's record, which would last as long as the hold.
func TestDetachedHoldTakesNoOtherEntryAlong(t *testing.T) {
	simulate(t, func(f faultTest) {
		time.AfterFunc(time.Second, blockers["known_freeze"].block(f))
		f.store.Always("Leave", driver.SpaceWait, hookstore.Fail(errReset))
		_, err := f.client.AcquireDetached(f.within(time.Minute), "x", time.Hour, nil)
		require.ErrorIs(f, err, recipes.ErrUnavailable)
		require.Empty(f, f.entries("x"))
	})
}

// TestFailedDetachEndsInASharedSession denies both ways to get rid of an entry that would last as long as its client.
func TestFailedDetachEndsInASharedSession(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.SharesSession = true
		c := f.store.Open(f, nil)
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			return map[string]hookstore.Hook{"Extend": hookstore.Fail(driver.ErrDenied), "Remove": hookstore.Fail(driver.ErrDenied)}[r.Method]
		})
		_, err := c.AcquireDetached(f.Context(), "x", time.Hour, nil)
		require.ErrorIs(f, err, recipes.ErrDenied)
		require.Empty(f, f.entries("x"))
	})
}

func TestDetachedAcquireChecksItsArguments(t *testing.T) {
	simulate(t, func(f faultTest) {
		for _, names := range [][]string{nil, {"x", "x"}, {"x", ""}} {
			_, err := f.client.AcquireAnyDetached(f.Context(), names, time.Hour, nil)
			require.ErrorIs(f, err, recipes.ErrInvalid, "%q", names)
		}
		acquireX(f, time.Hour, nil)
		_, _, err := f.client.CancelDetached(f.Context(), "", "x") // would match every hold without an ID
		require.ErrorIs(f, err, recipes.ErrInvalid)
		_, err = f.client.FindDetached(f.Context(), "", "x")
		require.ErrorIs(f, err, recipes.ErrInvalid)
		require.Len(f, f.entries("x"), 1)
	})
}

func TestPoolFailsIfItCannotCheckForATwin(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Once(f, "Enter", driver.SpaceLock, hookstore.After(func() {
			f.store.Once(f, "List", driver.SpaceLock, hookstore.Fail(driver.ErrDenied))
		}))
		_, err := f.client.AcquireAnyDetached(f.Context(), []string{"x", "y"}, time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.ErrorIs(f, err, recipes.ErrDenied)
	})
}

func TestCancelEvictsAFrozenWaiter(t *testing.T) {
	simulate(t, func(f faultTest) {
		freezeX(f)
		waiter := locktest.Async(f.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
			return f.client.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
		})
		synctest.Wait()
		_, evicted, err := f.other.CancelDetached(f.Context(), "run", "x")
		require.NoError(f, err)
		require.Equal(f, 1, evicted)
		locktest.RequireLost(f, waiter.Wait(f).Err, recipes.LostBroken)
	})
}
