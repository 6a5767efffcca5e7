package recipes_test

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func openMemory(t *testing.T, server *memory.Server) *recipes.Client {
	t.Helper()
	c, err := memory.Open(server, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestHoldKeyText(t *testing.T) {
	c := openMemory(t, memory.NewServer())
	hold, err := c.AcquireDetached(t.Context(), `deploy/"ü" $x.y`, time.Hour, nil)
	require.NoError(t, err)
	text := hold.Key.String()
	require.Regexp(t, `^[1-9]\d*\.[\w-]+$`, text)
	for _, typed := range []string{text, text + "\r\n", "\uFEFF" + text, ` "` + text + `"`} {
		key, err := recipes.ParseHoldKey(typed)
		require.NoError(t, err)
		require.Equal(t, hold.Key, key)
	}
	for i := range len(text) {
		for _, damaged := range []string{text[:i], text[i+1:], text[:i] + text[i+1:], text[:i] + "7" + text[i:]} {
			_, err := recipes.ParseHoldKey(damaged)
			require.ErrorIs(t, err, recipes.ErrInvalid, damaged)
		}
	}
	data, err := json.Marshal(hold)
	require.NoError(t, err)
	var decoded recipes.DetachedHold
	require.NoError(t, json.Unmarshal(data, &decoded))
	require.Equal(t, hold, decoded)

	_, err = c.ReleaseDetached(t.Context(), recipes.HoldKey{})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	for _, d := range []time.Duration{0, -time.Hour, recipes.MaxDetachedDuration + 1} {
		_, err = c.RenewDetached(t.Context(), hold.Key, d)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		_, err = c.AcquireDetached(t.Context(), "other", d, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

func makeUpKey(c *recipes.Client, name string, e recipes.Entry) recipes.HoldKey {
	token, body := strconv.FormatUint(e.Token, 10), strings.Join([]string{"q", c.Engine(), e.ID, name}, "\x00")
	signed := binary.BigEndian.AppendUint32([]byte(body), crc32.ChecksumIEEE([]byte(token+body)))
	return noError(recipes.ParseHoldKey(token + "." + base64.RawURLEncoding.EncodeToString(signed)))
}

func TestKeyOfAWaiterRenewsNothing(t *testing.T) {
	simulate(t, func(f faultTest) {
		acquireX(f, time.Hour, nil)
		go func() { _, _ = f.client.AcquireDetached(f.Context(), "x", time.Hour, nil) }()
		_, err := f.other.RenewDetached(f.Context(), makeUpKey(f.other, "x", f.entries("x")[1]), time.Hour)
		require.ErrorIs(f, err, recipes.ErrLost)
	})
}

func TestMadeUpKeyCannotChangeOrdinaryHold(t *testing.T) {
	c, ctx := openMemory(t, memory.NewServer()), t.Context()
	m, err := c.Mutex("pay", nil)
	require.NoError(t, err)
	hold, err := m.Lock(ctx)
	require.NoError(t, err)
	key := makeUpKey(c, "pay", noError(c.Inspect(ctx, "pay")).Entries[0])

	_, err = c.RenewDetached(ctx, key, time.Hour)
	require.ErrorIs(t, err, recipes.ErrLost)
	released, err := c.ReleaseDetached(ctx, key)
	require.NoError(t, err)
	require.False(t, released)
	require.NoError(t, hold.Unlock(ctx))
}

func TestDetachedWaitersShareTheirReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		c := openMemory(t, server)
		_, err := c.AcquireDetached(t.Context(), "pay", time.Hour, nil)
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for i := range 100 {
			go c.AcquireDetached(ctx, "pay", time.Hour, &recipes.DetachedOptions{ID: strconv.Itoa(i)}) //nolint:errcheck // it only waits
			time.Sleep(7 * time.Millisecond)
		}
		before := server.Counts().Reads
		time.Sleep(10 * time.Second)
		require.InDelta(t, 15, server.Counts().Reads-before, 10)
	})
}

func TestDetachedWaitEndsWithClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		holder, c := openMemory(t, server), openMemory(t, server)
		hold := locktest.Lock(t, newMutex(t, holder, "a", nil).Lock)
		_, err := holder.AcquireDetached(hold.Context(), "a", time.Hour, nil)
		require.ErrorIs(t, err, recipes.ErrDeadlock)
		waiter := locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
			return c.AcquireDetached(ctx, "a", time.Hour, nil)
		})
		synctest.Wait()
		require.NoError(t, c.Close())
		require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
		require.NoError(t, holder.Close())
		require.Empty(t, server.Left(""))
	})
}

// An unconfirmingStore applies every extension, but loses the reply.
type unconfirmingStore struct {
	driver.Store
	driver.Detacher
	removeErr error
}

func (s *unconfirmingStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	_ = s.Detacher.Extend(ctx, e, value, ttl, sequence)
	return context.DeadlineExceeded
}

func (s *unconfirmingStore) Remove(ctx context.Context, e driver.Entry) error {
	if s.removeErr != nil {
		return s.removeErr
	}
	return s.Detacher.Remove(ctx, e)
}

func TestUnconfirmedDetachLeavesNothingOrReturnsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		inner, err := memory.NewStore(server, nil)
		require.NoError(t, err)
		store := &unconfirmingStore{Store: inner, Detacher: inner.(driver.Detacher)}
		c := newClient(t, store)
		defer c.Close()
		acquire := func() recipes.HoldKey {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			hold, err := c.AcquireDetached(ctx, "a", time.Hour, nil)
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			return hold.Key
		}
		require.Zero(t, acquire())
		require.Empty(t, server.Left(""))

		store.removeErr = context.DeadlineExceeded
		key := acquire()
		store.removeErr = nil
		released, err := c.ReleaseDetached(t.Context(), key)
		require.NoError(t, err)
		require.True(t, released)
	})
}
