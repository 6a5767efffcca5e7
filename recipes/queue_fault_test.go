package recipes_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// openQueues returns the client's and the other's handle on a queue that has one item. A worker claims a new item in one
// transaction, and a retried one in several steps.
func openQueues(f faultTest, retried bool) (own, other *recipes.Queue[int]) {
	own, other = noError(recipes.NewQueue[int](f.client, "mail", nil)), noError(recipes.NewQueue[int](f.other, "mail", nil))
	noError(other.Put(f.Context(), 1, nil))
	if retried {
		require.NoError(f, locktest.Lock(f, other.Take).Return(f.Context(), 0))
	}
	return own, other
}

var claimPaths = map[string]bool{"new": false, "retried": true}

// TestWorkerSurvivesAnyFault checks that an item is removed only by a successful Ack or one that may have been applied, and is
// otherwise delivered again.
func TestWorkerSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	for name, retried := range claimPaths {
		scenario := func(ack bool) func(injection) {
			return func(in injection) {
				own, other := openQueues(in.faultTest, retried)
				var item *recipes.Item[int]
				var err error
				in.during(func() {
					if item, err = own.Take(in.within(outageTime / 2)); err == nil {
						err = settleItem(in.within(outageTime/2), item, ack)
					}
				})
				if in.name != "no_reply" {
					in.requireExplained(err)
				}
				if errors.Is(err, recipes.ErrDenied) && item != nil {
					err = settleItem(in.Context(), item, ack)
					require.NoError(in, err, "a denied settlement can be repeated")
				}
				in.settle()
				if item != nil && err == nil {
					require.Error(in, item.Context().Err())
				}
				switch next, takeErr := other.Take(in.within(time.Minute)); {
				case item == nil || !ack:
					require.NoError(in, takeErr, "the item is lost or blocked")
					require.True(in, item == nil || next.Attempt() > item.Attempt() && next.Token() > item.Token())
				case err == nil:
					require.Error(in, takeErr, "delivered after its Ack")
					require.Empty(in, in.list(driver.SpaceClaim))
				}
			}
		}
		t.Run(name, func(t *testing.T) {
			injectEachFault(t, map[string]func(injection){"ack": scenario(true), "return": scenario(false)})
		})
	}
}

func settleItem(ctx context.Context, item *recipes.Item[int], ack bool) error {
	if ack {
		return item.Ack(ctx)
	}
	return item.Return(ctx, 0)
}

// TestClaimRacesWithRival lets another worker take the item at each step of a claim, and then keep, finish, delay or fail it.
func TestClaimRacesWithRival(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(context.Context, *recipes.Item[int]) error{
		"keeps":  func(context.Context, *recipes.Item[int]) error { return nil },
		"acks":   func(ctx context.Context, i *recipes.Item[int]) error { return i.Ack(ctx) },
		"delays": func(ctx context.Context, i *recipes.Item[int]) error { return i.Return(ctx, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, retried := range claimPaths {
				interleave(t, func(f faultTest, race func(action, rival func())) {
					own, other := openQueues(f, retried)
					var err error
					rivalErr := context.DeadlineExceeded
					race(func() { _, err = own.Take(f.within(10 * time.Second)) }, func() {
						var item *recipes.Item[int]
						if item, rivalErr = other.Take(f.within(5 * time.Second)); rivalErr == nil {
							assert.NoError(f, then(f.Context(), item))
						}
					})
					require.True(f, (err == nil) != (rivalErr == nil), "exactly one must win: got %v and %v", err, rivalErr)
					if err != nil && name != "keeps" {
						require.Empty(f, f.list(driver.SpaceClaim))
					}
				})
			}
		})
	}
}

// TestClaimRechecksTheItemThatItReads changes an item after the worker has chosen it.
func TestClaimRechecksTheItemThatItReads(t *testing.T) {
	for name, change := range map[string]func(faultTest, *recipes.Queue[int], string){
		"delayed": func(f faultTest, q *recipes.Queue[int], id string) {
			noError(q.Put(f.Context(), 2, &recipes.PutOptions{ID: id, Replace: true, Delay: time.Hour}))
		},
		"dead": func(f faultTest, _ *recipes.Queue[int], _ string) {
			f.overwrite(driver.SpaceItem, bytes.Replace(f.list(driver.SpaceItem)[0].Value, []byte("{"), []byte(`{"dead":"failed",`), 1))
		},
		"removed": func(f faultTest, _ *recipes.Queue[int], _ string) { f.overwrite(driver.SpaceItem, nil) },
		"paused": func(f faultTest, q *recipes.Queue[int], _ string) {
			require.NoError(f, q.Pause(f.Context(), nil))
			time.Sleep(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := openQueues(f, false)
				id := noError(other.List(f.Context()))[0].ID
				f.store.Once(f, "Peek", driver.SpaceItem, func(context.Context, func() error) error {
					change(f, other, id)
					return errReset // the worker then reads the current version
				})
				_, err := own.Take(f.within(time.Minute))
				require.ErrorIs(f, err, context.DeadlineExceeded)
				require.Zero(f, f.store.Sent("Claim", driver.SpaceClaim)+f.store.Sent("Enter", driver.SpaceClaim))
			})
		})
	}
}

// TestSettlementAfterALoss lets the next worker take the item just before the first one stores its outcome.
func TestSettlementAfterALoss(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(faultTest){"expired": faultTest.expire, "removed": faultTest.removeEntries} {
		t.Run(name, func(t *testing.T) {
			for _, tc := range []struct {
				ack, nextAcks bool
				fails         string // a request that fails once
			}{{true, false, ""}, {true, true, ""}, {false, false, ""}, {true, true, "Ahead"}, {true, true, "Complete"}} {
				if tc.fails == "Complete" && name == "removed" { // looks like a successful Ack
					continue
				}
				simulate(t, func(f faultTest) {
					own, other := openQueues(f, false)
					item := locktest.Lock(f, own.Take)
					lose(f)
					next := locktest.Lock(f, other.Take)
					if tc.nextAcks {
						require.NoError(f, next.Ack(f.Context()))
					}
					if tc.fails != "" {
						f.store.Once(f, tc.fails, driver.SpaceClaim, hookstore.Fail(errReset))
					}
					require.ErrorIs(f, settleItem(f.Context(), item, tc.ack), recipes.ErrLost)
					require.NoError(f, next.Ack(f.Context()))
				})
			}
		})
	}
}

func TestConcurrentSettlementsShareOneWrite(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := openQueues(f, false)
		item := locktest.Lock(f, own.Take)
		f.store.Once(f, "Swap", driver.SpaceItem, hookstore.Before(func() { time.Sleep(time.Second) }))
		require.ErrorIs(f, item.Return(f.within(time.Millisecond), 0), recipes.ErrUnavailable)
		require.NoError(f, item.Ack(f.Context()))
		require.Equal(f, 2, locktest.Lock(f, other.Take).Attempt(), "the first settlement wins")
	})
}

func TestAbandonedClaimDoesNotBlockTheItem(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := openQueues(f, false)
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			return map[string]hookstore.Hook{"Claim": slowReply, "Swap": hookstore.Fail(driver.ErrDenied)}[r.Method]
		})
		_, err := own.Take(f.within(time.Second))
		require.Error(f, err)
		locktest.Lock(f, other.Take)
	})
}

func TestDeniedSettlementKeepsTheClaim(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, _ := openQueues(f, false)
		item := locktest.Lock(f, own.Take)
		f.store.Once(f, "Swap", driver.SpaceItem, hookstore.Fail(driver.ErrDenied))
		require.ErrorIs(f, item.Return(f.Context(), time.Hour), recipes.ErrDenied)
		require.NoError(f, item.Context().Err())
	})
}

// TestClaimDoesNotTrustItsReads hides another worker's claim from the watch and from the listing.
func TestClaimDoesNotTrustItsReads(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := openQueues(f, false)
		locktest.Lock(f, other.Take)
		f.store.Filter = func(space string, ev driver.Event) bool { return space != driver.SpaceClaim || ev.Type != driver.Put }
		f.store.Always("List", driver.SpaceClaim, hookstore.Fail(nil))
		_, err := own.Take(f.within(time.Second))
		require.ErrorIs(f, err, context.DeadlineExceeded)
		require.Positive(f, f.store.Sent("Enter", driver.SpaceClaim))
		synctest.Wait()
		require.Len(f, f.list(driver.SpaceClaim), 1)
	})
}

func TestRetryDeliversOnlyWhatItHasWritten(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := openQueues(f, true)
		id := noError(other.List(f.Context()))[0].ID
		f.store.Once(f, "Swap", driver.SpaceItem, hookstore.Before(func() {
			noError(other.Put(f.Context(), 2, &recipes.PutOptions{ID: id, Replace: true}))
		}))
		require.Equal(f, 2, locktest.Lock(f, own.Take).Value)
	})
}

func TestRefusedClaimIsNotAnAttempt(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, _ := openQueues(f, false)
		f.store.Once(f, "Claim", driver.SpaceClaim, hookstore.Fail(driver.ErrOccupied))
		require.Equal(f, 1, locktest.Lock(f, own.Take).Attempt())
	})
}
