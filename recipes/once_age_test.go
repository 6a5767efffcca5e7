package recipes_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func newAgeUser(t *testing.T, server *memory.Server, retention time.Duration, maxKeys int) *onceUser {
	u := newOnceUser(t, server, 0)
	var err error
	u.once, err = recipes.NewOnce[string](u.client, "pay", &recipes.OnceOptions{Retention: retention, MaxKeys: maxKeys})
	require.NoError(t, err)
	return u
}

// stored returns the number of registers in a space.
func stored(t *testing.T, server *memory.Server, space string) int {
	store, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	entries, err := store.List(t.Context(), driver.Scope{Space: space, Name: "pay", Prefix: true})
	require.NoError(t, err)
	return len(entries)
}

func yields(result string) func(context.Context, *recipes.Hold) (string, error) {
	return func(context.Context, *recipes.Hold) (string, error) { return result, nil }
}

func (u *onceUser) refuseRecords() {
	u.onWrite(func(old driver.Entry, _ []byte) error {
		if old.Queue.Space == driver.SpaceRecord {
			return driver.ErrRefused
		}
		return nil
	})
}

func TestOnceKeepsResultsForTheirRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 1200
		server := memory.NewServer()
		u, shorter := newAgeUser(t, server, time.Hour, 0), newAgeUser(t, server, 10*time.Minute, 0)
		for i := range keys {
			u.do(fmt.Sprint(i), "first")
		}
		time.Sleep(40 * time.Minute)
		shorter.do("starts its sweep", "")
		time.Sleep(19 * time.Minute)
		for i := range keys {
			require.Equal(t, "first", shorter.do(fmt.Sprint(i), "again"))
		}
		time.Sleep(time.Minute)
		longer := newAgeUser(t, server, 2*time.Hour, 0)
		require.Equal(t, "first", longer.do("0", "again"), "a longer retention applies at once")
		require.NoError(t, longer.client.Close())
		require.Equal(t, "again", u.do("0", "again"))
		time.Sleep(16 * time.Minute)
		require.LessOrEqual(t, stored(t, server, driver.SpaceRecord), 2, "only the two newest results may remain")

		time.Sleep(2 * time.Hour)
		require.Zero(t, stored(t, server, driver.SpaceRecord))
		before := u.bytes.Load()
		time.Sleep(24 * time.Hour)
		require.Equal(t, before, u.bytes.Load(), "the sweep of an unused Once must stop")
	})
}

func TestOnceIsSweptByShortLivedClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		for i := range 100 {
			u := newAgeUser(t, server, 20*time.Minute, 0)
			u.do(fmt.Sprint(i), "")
			require.NoError(t, u.client.Close())
			time.Sleep(time.Minute)
		}
		require.InDelta(t, 23, stored(t, server, driver.SpaceRecord), 3)
	})
}

func TestOnceRefusesNewKeysUntilResultsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		u := newAgeUser(t, server, time.Hour, 10)
		for i := range 10 {
			u.do(fmt.Sprint(i), "first")
		}
		var warning error
		_, err := u.once.Do(recipes.WithWarnings(t.Context(), func(err error) { warning = err }), "new", nil)
		require.ErrorIs(t, err, recipes.ErrFull)
		require.ErrorContains(t, err, `once "pay": size limit reached: it has 10 results, and the limit is 10`)
		require.ErrorContains(t, warning, "refuses new keys at 10")
		require.Equal(t, "first", u.do("0", "again"))
		lastFull := func() time.Time {
			objects, err := u.client.Objects(t.Context(), recipes.Filter{})
			require.NoError(t, err)
			return objects[0].State.(recipes.OnceState).LastFull
		}
		refused := lastFull()
		require.NotZero(t, refused)
		require.NoError(t, u.client.Close())

		time.Sleep(61 * time.Minute)
		u = newAgeUser(t, server, time.Hour, 10)
		require.Equal(t, "new", u.do("new", "new"))
		require.Equal(t, refused, lastFull(), "expired results don't make it full")
	})
}

func TestOnceIsSweptByRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		writer := newAgeUser(t, server, time.Hour, 0)
		writer.do("key", "first")
		require.NoError(t, writer.client.Close())
		newAgeUser(t, server, time.Hour, 0).do("key", "again")
		time.Sleep(76 * time.Minute)
		require.Zero(t, stored(t, server, driver.SpaceRecord))
	})
}

func TestOnceFingerprints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, ctx := memory.NewServer(), t.Context()
		u := newAgeUser(t, server, time.Hour, 0)
		for _, result := range []string{"first", "again"} {
			kept, err := u.once.DoWithFingerprint(ctx, "key", nil, yields(result))
			require.NoError(t, err)
			require.Equal(t, "first", kept)
		}
		kept, err := u.once.DoWithFingerprint(ctx, "key", []byte("other"), nil)
		require.ErrorIs(t, err, recipes.ErrKeyReused)
		require.ErrorIs(t, err, recipes.ErrConflict)
		require.Empty(t, kept)

		u.do("plain", "first")
		_, err = u.once.DoWithFingerprint(ctx, "plain", []byte("any"), nil)
		require.NoError(t, err)
		_, err = newOnceUser(t, server, 0).once.DoWithFingerprint(ctx, "key", nil, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	})
}

func TestOnceDoesNotRepeatAnOperationWhoseResultIsTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, large := newAgeUser(t, memory.NewServer(), time.Hour, 0), strings.Repeat("x", 70<<10)
		result, err := u.once.Do(t.Context(), "key", yields(large))
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.Equal(t, large, result)
		_, err = u.once.Do(t.Context(), "key", nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "has already run")
	})
}

func TestOnceRecordsKeepExactBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newOnceUser(t, memory.NewServer(), 0).client
		once, err := recipes.NewOnce[json.RawMessage](c, "raw", &recipes.OnceOptions{Retention: time.Hour})
		require.NoError(t, err)
		for _, value := range []string{`{"b": "<",  "a": 1e3}`, "null", strings.Repeat("[", 200) + strings.Repeat("]", 200)} {
			for range 2 {
				kept, err := once.Do(t.Context(), value, func(context.Context, *recipes.Hold) (json.RawMessage, error) { return []byte(value), nil })
				require.NoError(t, err)
				require.Equal(t, value, string(kept))
			}
		}
	})
}

func TestOnceKeepsTheLockUntilTheResultIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		u := newAgeUser(t, server, time.Hour, 0)
		u.refuseRecords()
		result, err := u.once.Do(t.Context(), "key", yields("first"))
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.Equal(t, "first", result)
		time.AfterFunc(time.Minute, func() { u.intercept.Store(nil) })
		require.Equal(t, "first", newAgeUser(t, server, time.Hour, 0).do("key", "again"))
	})
}

func TestOnceRemembersUnrecordedResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		u, runs := newAgeUser(t, server, time.Hour, 0), 0
		u.refuseRecords()
		do := func(key int) {
			_, err := u.once.Do(t.Context(), fmt.Sprint(key), func(context.Context, *recipes.Hold) (string, error) { runs++; return "", nil })
			require.ErrorIs(t, err, recipes.ErrUnavailable)
		}
		do(0)
		server.Expire(u.client.SessionID())
		time.Sleep(time.Second)
		do(0)
		require.Equal(t, 1, runs, "after the loss of the lock")
		for key := 1; key < 150; key++ {
			do(key)
		}
		require.Equal(t, 100, runs, "new operations must stop while results cannot be recorded")
		require.ErrorContains(t, u.client.Close(), "100 results may not have been recorded")
	})
}

func TestOnceFirstRecordWinsAfterALoss(t *testing.T) {
	for _, byCount := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			server := memory.NewServer()
			u, other := newAgeUser(t, server, time.Hour, 0), newAgeUser(t, server, time.Hour, 0)
			if byCount {
				other = newOnceUser(t, server, 0)
			}
			other.do("earlier", "")
			result, err := u.once.Do(t.Context(), "key", func(ctx context.Context, hold *recipes.Hold) (string, error) {
				server.Expire(hold.SessionID())
				<-ctx.Done()
				other.do("key", "second")
				return "first", nil
			})
			require.NoError(t, err)
			require.Equal(t, "second", result)
			require.Equal(t, "second", u.do("key", "again"))
		})
	}
}

// TestOnceRollingUpdate switches a busy fleet to retention by age. Results are large, so that the ledger evicts often.
func TestOnceRollingUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, padding := memory.NewServer(), strings.Repeat("x", 4<<10)
		old, a, b := newOnceUser(t, server, 1000), newAgeUser(t, server, time.Hour, 0), newAgeUser(t, server, time.Hour, 0)
		var runs atomic.Int64
		serve := func(from, to int, users ...*onceUser) {
			for key := from; key < to; key++ {
				var wg sync.WaitGroup
				for i, u := range users {
					wg.Go(func() {
						time.Sleep(time.Duration(rand.New(rand.NewPCG(uint64(key), uint64(i))).IntN(20)) * time.Millisecond)
						if _, err := u.once.Do(t.Context(), fmt.Sprint(key), func(context.Context, *recipes.Hold) (string, error) {
							runs.Add(1)
							return padding, nil
						}); err != nil {
							t.Error(err)
						}
					})
				}
				wg.Wait()
			}
		}
		serve(0, 10, old)
		serve(10, 30, old, a, b)
		serve(30, 40, old)
		require.NoError(t, old.client.Close())
		serve(40, 110, a, b)
		time.Sleep(55 * time.Minute)
		require.Zero(t, stored(t, server, driver.SpaceResult), "the migration must end")
		serve(0, 111, a)
		serve(0, 111, newOnceUser(t, server, 0))
		require.EqualValues(t, 111, runs.Load())
		require.Zero(t, stored(t, server, driver.SpaceResult)+stored(t, server, "pending"))
	})
}

func TestOnceImportedResultsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		newOnceUser(t, server, 0).do("old", "first")
		u := newAgeUser(t, server, time.Hour, 0)
		u.do("new", "first")
		time.Sleep(59 * time.Minute)
		keys, _ := u.object()
		require.Equal(t, []string{"old", "new"}, keys, "older versions read only the ledger")
		time.Sleep(20 * time.Minute)
		require.Zero(t, stored(t, server, driver.SpaceResult)+stored(t, server, driver.SpaceRecord))
	})
}

func TestOnceStaysRemovedUntilItIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		u := newAgeUser(t, server, time.Hour, 0)
		u.do("key", "first")
		time.Sleep(time.Second)
		require.NoError(t, u.client.Remove(t.Context(), recipes.KindOnce, "pay"))
		time.Sleep(30 * time.Minute)
		require.Zero(t, stored(t, server, ""))
		require.Equal(t, "again", u.do("key", "again"))
		require.Equal(t, 1, stored(t, server, ""), "listings must omit the record")
	})
}

func TestOnceWarnsWhenItEvictsARecentResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		evictAfter := func(d time.Duration) (warnings error) {
			time.Sleep(d)
			ctx := recipes.WithWarnings(t.Context(), func(err error) { warnings = errors.Join(warnings, err) })
			_, err := newOnceUser(t, server, 1).once.Do(ctx, d.String(), yields(""))
			require.NoError(t, err)
			return warnings
		}
		require.NoError(t, evictAfter(0))
		require.ErrorContains(t, evictAfter(9*time.Second), `once "pay": evicted a result after only 9s`)
		require.NoError(t, evictAfter(25*time.Hour))
	})
}

func TestOnceOptionsAreChecked(t *testing.T) {
	c := newOnceUser(t, memory.NewServer(), 0).client
	for want, opts := range map[string]recipes.OnceOptions{
		"not 24ns":             {Retention: 24},
		"not -1h":              {Retention: -time.Hour},
		"requires Retention":   {MaxKeys: 1},
		"must not be negative": {Retention: time.Hour, MaxKeys: -1},
		"cannot be combined":   {Retention: time.Hour, Keep: 1},
	} {
		_, err := recipes.NewOnce[int](c, "pay", &opts)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, want)
	}
	_, err := recipes.NewOnce[int](c, strings.Repeat("n", 480), &recipes.OnceOptions{Retention: time.Hour})
	require.ErrorContains(t, err, "the maximum is 479")
}

func TestOnceImportsBeforeItsFirstOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		old, u := newOnceUser(t, server, 1), newAgeUser(t, server, time.Hour, 0)
		old.do("old", "first")
		u.onWrite(func(old driver.Entry, _ []byte) error {
			if old.Queue.Space == driver.SpaceRecord {
				time.Sleep(time.Second)
			}
			return nil
		})
		for attempt, ran := 0, false; !ran; attempt++ { // the import outlasts each caller
			require.Less(t, attempt, 20)
			ctx, cancel := context.WithTimeout(t.Context(), aMoment)
			_, _ = u.once.Do(ctx, "new", func(context.Context, *recipes.Hold) (string, error) {
				ran = true
				require.Equal(t, 1, stored(t, server, driver.SpaceRecord))
				return "", nil
			})
			cancel()
		}
		old.do("evicts the others", "")
		require.Equal(t, "first", u.do("old", "again"))
	})
}

func TestOnceImportsARerunWithTheSameResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		u := newAgeUser(t, server, time.Hour, 0)
		u.do("key", "ok")
		time.Sleep(65 * time.Minute)
		newOnceUser(t, server, 0).do("key", "ok")
		time.Sleep(55 * time.Minute)
		require.Equal(t, "ok", u.do("key", "again"))
	})
}
