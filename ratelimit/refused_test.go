package ratelimit

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestTopRefusedRanksKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, memory.NewServer(), nil)
		l, err := New(client, "logins", &Options{Config: Config{Rate: Rate{1, time.Hour}, Burst: 1}})
		require.NoError(t, err)
		for i := range 30 {
			for range i + 2 {
				mustAllow(t, l, fmt.Sprintf("user-%02d", i))
			}
		}
		mustAllow(t, l, "bad\nkey")
		mustAllowN(t, l, "bad\nkey", 1000)
		time.Sleep(3 * time.Second) // an idle limiter flushes its counts
		list := func() (keys []string, all []Refused) {
			objects, err := client.Objects(t.Context(), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Name: "logins"})
			require.NoError(t, err)
			require.Len(t, objects, 1)
			s, err := StateOf(objects[0])
			require.NoError(t, err)
			top, err := TopRefused(t.Context(), client, "logins")
			require.NoError(t, err)
			require.Equal(t, top, s.Refused)
			for _, r := range s.Refused {
				keys = append(keys, fmt.Sprint(r.Key, " ", r.Tokens, " ", r.Lately(time.Now())))
			}
			return keys, s.Refused
		}
		keys, all := list()
		require.Len(t, all, topKeys)
		require.Regexp(t, "^sha256:[0-9a-f]{64} 1000 1000$", keys[0])
		require.Equal(t, []string{"user-29 30 30", "user-28 29 29"}, keys[1:3])

		// A newly refused key ranks first, and older keys keep their totals.
		time.Sleep(3 * refusedSlot)
		require.NoError(t, NoteRefused(t.Context(), client, "logins", "late", 2))
		require.NoError(t, NoteRefused(t.Context(), client, "logins", "", 1))
		keys, _ = list()
		require.Equal(t, []string{"late 2 2", " 1 1"}, keys[:2])
		require.Contains(t, keys, "user-29 30 0")
		time.Sleep(refusedSlot)
		require.NoError(t, NoteRefused(t.Context(), client, "logins", "late", 3))
		keys, _ = list()
		require.Equal(t, "late 5 5", keys[0])

		require.NoError(t, Remove(t.Context(), client, "logins"))
		all, err = TopRefused(t.Context(), client, "logins")
		require.NoError(t, err)
		require.Empty(t, all)
		require.NoError(t, l.Close(t.Context()))
	})
}
