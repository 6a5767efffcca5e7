package redis_test

import (
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
)

// keyOf is the only key that matches the pattern.
func keyOf(t testing.TB, direct *goredis.Client, pattern string) string {
	t.Helper()
	keys := direct.Keys(within(t), pattern).Val()
	require.Len(t, keys, 1)
	return keys[0]
}

// TestRubbishNotes has others write over the notes of locks that are held, and where one will be: all are listed, and
// can be renewed and released.
func TestRubbishNotes(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	direct, c := server.Client(t), dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	long := strings.Repeat("x", 300_000)
	rubbish := map[string]func(note string) error{
		"type": func(note string) error {
			return direct.Set(within(t), note, "text", time.Hour).Err()
		},
		"token":    func(note string) error { return direct.HSet(within(t), note, "token", "1e300").Err() },
		"negative": func(note string) error { return direct.HSet(within(t), note, "token", "-1", "since", "-1").Err() },
		"time":     func(note string) error { return direct.HSet(within(t), note, "since", "9000000000000000000").Err() },
		"id":       func(note string) error { return direct.HSet(within(t), note, "id", long).Err() },
		"long": func(note string) error {
			return direct.HSet(within(t), note, "token", long, "since", long, "value", long).Err()
		},
		"bytes": func(note string) error { return direct.HSet(within(t), note, "value", "\xff\x00").Err() },
		"gone":  func(note string) error { return direct.Del(within(t), note).Err() },
	}
	holds, notes := map[string]*recipes.Hold{}, map[string]string{}
	for name, spoil := range rubbish {
		holds[name] = fencedLock(t, c, name)
		notes[name] = keyOf(t, direct, "*note:locks:"+name)
		require.NoError(t, spoil(notes[name]))
	}
	holds["good"] = fencedLock(t, c, "good")
	objects, err := c.Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, len(holds))
	for _, o := range objects {
		e := o.Entries[0]
		require.Equal(t, holds[o.Name].SessionID(), e.ID)
		require.Less(t, len(e.Value), 1000)
		_, err := e.Since.MarshalJSON()
		require.NoError(t, err)
	}
	m, err := c.Mutex("type", nil)
	require.NoError(t, err)
	_, err = m.TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	for name, h := range holds {
		require.NoError(t, h.Publish(within(t), "renewed"), name)
		require.NoError(t, h.Unlock(within(t)), name)
	}
	require.NoError(t, direct.Set(within(t), notes["type"], "text", 0).Err())
	require.NoError(t, fencedLock(t, c, "type").Unlock(within(t)))
}

// TestRubbishCounter has others write to the counter of tokens: locks can be taken all the same, and tokens grow.
func TestRubbishCounter(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	direct, c := server.Client(t), dial(t, "redis://"+server.Addr(), nil)
	take := func() uint64 {
		h := fencedLock(t, c, "a")
		require.NoError(t, h.Unlock(within(t)))
		return h.Token()
	}
	last := take()
	counter := keyOf(t, direct, "*")
	for _, rubbish := range []string{"text", "", "1e300", "inf", "nan", "-5", "0x7fffffffffffffff", "9223372036854775807", "99999999999999999999", "1.5", strings.Repeat("9", 300_000)} {
		require.NoError(t, direct.Set(within(t), counter, rubbish, 0).Err())
		now := take()
		require.Greater(t, now, last, rubbish)
		require.Less(t, now, uint64(1)<<52, "it goes on from the time")
		last = now
	}
	require.NoError(t, direct.Del(within(t), counter).Err())
	require.NoError(t, direct.LPush(within(t), counter, "a list").Err())
	require.Greater(t, take(), last)

	// Lua's numbers are exact up to 2^53.
	for _, ahead := range []uint64{1<<53 - 2, 1<<60 - 1, 10_000_000_999_999_998, 1_234_567_890_999_999_998, 1<<63 - 5} {
		require.NoError(t, direct.Set(within(t), counter, ahead, 0).Err())
		for i := range uint64(3) {
			require.Equal(t, ahead+1+i, take())
		}
	}
	m, err := c.Mutex("a", nil)
	require.NoError(t, err)
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, counter)
}
