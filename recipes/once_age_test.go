package recipes_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A onceUser is a client with a Once, whose register requests take a millisecond and can be intercepted.
type onceUser struct {
	driver.Store
	t      *testing.T
	client *recipes.Client
	once   *recipes.Once[string]
	bytes  atomic.Int64 // the size of all values that were read and written
	// intercept runs before each write, and fails the write if it returns an error.
	intercept atomic.Pointer[func(old driver.Entry, value []byte) error]
}

func newAgeUser(t *testing.T, server *memory.Server, retention time.Duration, maxKeys int) *onceUser {
	u := &onceUser{t: t, Store: noError(memory.NewStore(server, &memory.Options{TTL: time.Hour}))}
	u.client = newClient(t, u)
	t.Cleanup(func() { _ = u.client.Close() })
	u.once = noError(recipes.NewOnce[string](u.client, "pay", &recipes.OnceOptions{Retention: retention, MaxKeys: maxKeys}))
	return u
}

func (u *onceUser) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := u.Store.List(ctx, scope)
	for _, e := range entries {
		u.bytes.Add(int64(len(e.Value)))
	}
	time.Sleep(time.Millisecond)
	return entries, err
}

func (u *onceUser) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	time.Sleep(time.Millisecond)
	if intercept := u.intercept.Load(); intercept != nil {
		if err := (*intercept)(old, value); err != nil {
			return driver.Entry{}, err
		}
	}
	u.bytes.Add(int64(len(value)))
	return u.Store.Swap(ctx, old, value)
}

// onWrite calls f before each write.
func (u *onceUser) onWrite(f func(old driver.Entry, value []byte) error) { u.intercept.Store(&f) }

// do returns the recorded result for key, where the operation returns result.
func (u *onceUser) do(key, result string) string {
	kept, err := u.once.Do(context.Background(), key, yields(result))
	if err != nil {
		u.t.Errorf("%s: %v", key, err)
	}
	return kept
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
		var warning error
		for i := range 10 {
			noError(u.once.Do(recipes.WithWarnings(t.Context(), func(err error) { warning = err }), fmt.Sprint(i), yields("first")))
		}
		_, err := u.once.Do(t.Context(), "new", nil)
		require.ErrorIs(t, err, recipes.ErrFull)
		require.ErrorContains(t, err, `once "pay": size limit reached: it has 10 results, and the limit is 10`)
		require.ErrorContains(t, warning, "has 9 results, and refuses new keys at 10")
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
		c := newAgeUser(t, memory.NewServer(), 0, 0).client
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

func TestOnceOptionsAreChecked(t *testing.T) {
	c := newAgeUser(t, memory.NewServer(), 0, 0).client
	for want, opts := range map[string]recipes.OnceOptions{
		"not 24ns":             {Retention: 24},
		"not -1h":              {Retention: -time.Hour},
		"must not be negative": {Retention: time.Hour, MaxKeys: -1},
	} {
		_, err := recipes.NewOnce[int](c, "pay", &opts)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, want)
	}
}

func TestOnceStoresItsSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newAgeUser(t, memory.NewServer(), time.Hour, 100)
		results := func() int {
			return noError(u.client.Objects(t.Context(), recipes.Filter{}))[0].State.(recipes.OnceState).Results
		}
		for i := range 91 {
			u.do(fmt.Sprint(i), "")
		}
		require.Equal(t, 90, results(), "a count is due at nine tenths of the limit")
		time.Sleep(59 * time.Minute)
		require.Equal(t, 91, results())
		time.Sleep(17 * time.Minute)
		require.Zero(t, results(), "without another key")
	})
}
