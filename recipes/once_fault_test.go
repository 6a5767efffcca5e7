package recipes_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A payments is a Once that counts the runs of its operation.
type payments struct {
	*recipes.Once[string]
	runs atomic.Int32
}

func newPayments(c *recipes.Client, opts *recipes.OnceOptions) *payments {
	return &payments{Once: noError(recipes.NewOnce[string](c, "pay", opts))}
}

func (p *payments) pay(ctx context.Context, key, result string) (string, error) {
	return p.Do(ctx, key, func(context.Context, *recipes.Hold) (string, error) {
		p.runs.Add(1)
		return result, nil
	})
}

var byAge = &recipes.OnceOptions{Retention: time.Hour}

// onceSetups returns the Once of the client and that of the other, with separate and with combined requests.
var onceSetups = map[string]func(faultTest) (own, other *payments){
	"age": func(f faultTest) (own, other *payments) {
		return newPayments(f.client, byAge), newPayments(f.other, byAge)
	},
	"combined": func(f faultTest) (own, other *payments) { return combinedPayments(f), newPayments(f.other, byAge) },
}

// TestOnceSurvivesAnyFault checks that no failed request lets a recorded operation run again, or changes its result.
func TestOnceSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	for name, setup := range onceSetups {
		t.Run(name, func(t *testing.T) {
			injectEachFault(t, map[string]func(injection){
				"new key":      func(in injection) { checkNewKey(in, setup) },
				"recorded key": func(in injection) { checkRecordedKey(in, setup, false) },
				"late record":  func(in injection) { checkRecordedKey(in, setup, true) },
			})
		})
	}
}

func checkNewKey(in injection, setup func(faultTest) (own, other *payments)) {
	own, other := setup(in.faultTest)
	var result string
	var err error
	in.during(func() { result, err = own.pay(in.within(outageTime/2), "key", "first") })
	if in.name != "no_reply" {
		in.requireExplained(err)
	}
	require.LessOrEqual(in, own.runs.Load(), int32(1))
	if err == nil {
		require.Equal(in, "first", result)
		require.Equal(in, "first", noError(other.pay(in.within(2*outageTime), "key", "second")))
		require.Zero(in, other.runs.Load())
	}
	if in.transient && own.runs.Load() == 1 && in.target.Method == "Swap" {
		require.NoError(in, err, "the write of a result is retried")
	}
	in.settle()
	noError(other.pay(in.within(time.Minute), "key", "second")) // the key's lock is free
}

// checkRecordedKey records the key before the call, or just before the caller joins the key's wait queue.
func checkRecordedKey(in injection, setup func(faultTest) (own, other *payments), late bool) {
	own, other := setup(in.faultTest)
	record := func() { noError(other.pay(context.Background(), "key", "first")) }
	if !late {
		record()
	}
	in.during(func() {
		result, err := own.pay(in.within(outageTime/2), "key", "second")
		in.requireExplained(err, recipes.ErrHeld)
		if err == nil {
			require.Equal(in, "first", result)
		}
	}, func(r hookstore.Request) {
		if late && r == (hookstore.Request{Method: "Enter", Space: driver.SpaceOnce, N: 1}) {
			record()
		}
	})
	require.Zero(in, own.runs.Load())
	in.settle()
}

// TestOnceHasOneResultAfterAPause pauses a caller at each request until its session has expired, and lets another caller run.
func TestOnceHasOneResultAfterAPause(t *testing.T) {
	t.Parallel()
	for name, setup := range onceSetups {
		t.Run(name, func(t *testing.T) {
			interleave(t, func(f faultTest, race func(action, rival func())) {
				f.pauseKeepalive()
				own, other := setup(f)
				var result, rivalResult string
				var err error
				var rivalDone atomic.Bool
				race(func() {
					result, err = own.Do(f.within(5*time.Minute), "key", func(context.Context, *recipes.Hold) (string, error) {
						assert.False(f, rivalDone.Load(), "the operation started after another caller had received a result")
						return "own", nil
					})
				}, func() {
					time.Sleep(ttl + time.Second)
					rivalResult = noError(other.pay(f.Context(), "key", "rival"))
					rivalDone.Store(true)
				})
				if err == nil && rivalDone.Load() {
					require.Equal(f, rivalResult, result)
				}
				require.True(f, err == nil || errors.Is(err, recipes.ErrLost) || errors.Is(err, recipes.ErrUnavailable), "got %v", err)
				if rivalDone.Load() {
					time.Sleep(time.Minute)
					require.Equal(f, rivalResult, noError(other.pay(f.Context(), "key", "again")))
				}
			})
		})
	}
}

func TestOnceNeverRerunsAKeyWithAMalformedResult(t *testing.T) {
	for name, tc := range map[string]struct {
		setup, space, old, damaged string
	}{
		"record":    {"age", driver.SpaceRecord, "{", "["},
		"other_key": {"age", driver.SpaceRecord, `:"key"`, `:"another"`},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups[tc.setup](f)
				noError(own.pay(f.Context(), "key", "first"))
				f.expire()
				entries := f.list(tc.space)
				f.overwrite(tc.space, bytes.Replace(entries[len(entries)-1].Value, []byte(tc.old), []byte(tc.damaged), 1))
				_, err := other.pay(f.Context(), "key", "second")
				require.ErrorIs(f, err, recipes.ErrConflict)
				require.Zero(f, other.runs.Load())
			})
		})
	}
}

func TestOnceKeepsARecordWhoseAgeItCannotMeasure(t *testing.T) {
	for name, hook := range map[string]func(faultTest) hookstore.Hook{
		"failed": func(faultTest) hookstore.Hook { return hookstore.Fail(driver.ErrDenied) },
		"lost":   func(f faultTest) hookstore.Hook { return hookstore.Before(f.removeEntries) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups["age"](f)
				noError(other.pay(f.Context(), "key", "first"))
				require.NoError(f, f.other.Close())
				time.Sleep(2 * byAge.Retention)
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					return map[string]hookstore.Hook{driver.SpaceOnce + "List": hook(f), driver.SpaceRecord + "Count": hookstore.Fail(errReset)}[r.Space+r.Method]
				})
				_, _ = own.pay(f.Context(), "key", "second") // the old result or an error
				require.Positive(f, f.store.Sent("List", driver.SpaceOnce))
				require.Zero(f, own.runs.Load())
			})
		})
	}
}

func TestOnceComparesFingerprintsAfterALoss(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := onceSetups["age"](f)
		_, err := own.DoWithFingerprint(f.Context(), "key", []byte("10 EUR"), func(context.Context, *recipes.Hold) (string, error) {
			f.expire()
			return other.DoWithFingerprint(f.Context(), "key", []byte("20 EUR"), yields("paid"))
		})
		require.ErrorIs(f, err, recipes.ErrKeyReused)
	})
}

func TestOnceFirstRecordWinsAfterALoss(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := onceSetups["age"](f)
		require.Equal(f, "second", noError(own.Do(f.Context(), "key", func(ctx context.Context, _ *recipes.Hold) (string, error) {
			f.expire()
			<-ctx.Done()
			noError(other.pay(f.Context(), "key", "second"))
			return "first", nil
		})))
		require.Equal(f, "second", noError(own.pay(f.Context(), "key", "again")))
	})
}

func TestOnceWaitsForASlowWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		write, deadline, took time.Duration
		want                  error
	}{
		"within the TTL":       {7 * time.Second, time.Hour, 7 * time.Second, nil},
		"beyond the TTL":       {time.Minute, time.Hour, ttl, recipes.ErrUnavailable},
		"beyond the deadline":  {time.Minute, 9 * time.Second, 9 * time.Second, recipes.ErrUnavailable},
		"just after a timeout": {3 * time.Second, time.Second, 3 * time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				start := time.Now()
				f.store.Once(f, "Swap", driver.SpaceRecord, func(ctx context.Context, send func() error) error {
					if err := retry.Sleep(ctx, tc.write); err != nil {
						return err
					}
					return send()
				})
				result, err := newPayments(f.client, nil).pay(f.within(tc.deadline), "key", "first")
				require.ErrorIs(f, err, tc.want)
				require.Equal(f, "first", result)
				require.Equal(f, tc.took, time.Since(start))
			})
		})
	}
}
