package history

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

// TestReadFreezes replays the audit entries that a real client writes, one each hour.
func TestReadFreezes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client, err := memory.Open(memory.NewServer(), nil)
		require.NoError(t, err)
		defer client.Close()
		ctx, start := t.Context(), time.Now()
		freeze := func(target, reason string, until time.Time) recipes.Freeze {
			result, err := client.Freeze(ctx, target, &recipes.FreezeOptions{Reason: reason, Until: until})
			require.NoError(t, err)
			time.Sleep(time.Hour)
			return result.Freeze
		}
		older := freeze("older", "", time.Time{})
		freeze("expired", "", start.Add(9*time.Hour/2))
		freeze("a/", "replaced", time.Time{})
		active := freeze("a/", "replaced", start.Add(99*time.Hour))
		lifted := freeze("a/", strings.Repeat("long ", 60), time.Time{})
		_, err = client.UnfreezeFunc(ctx, "a/", "", lifted.Equal)
		require.NoError(t, err)
		freeze("vanished", "", time.Time{})

		acts, err := client.Acts(ctx)
		require.NoError(t, err)
		var log recordlist.List
		for _, a := range acts {
			if a.Name != older.Target {
				log.AuditEntries = append(log.AuditEntries, record.Act{Act: a})
			}
		}
		freezes, err := ReadFreezes(ctx, &log, []recipes.Freeze{older, active}, true, time.Now())
		require.NoError(t, err)
		var got [][]any
		for _, f := range freezes {
			p := f.Period(time.Now())
			got = append(got, []any{f.Target, int(p.From.Sub(start).Hours()), int(p.Until.Sub(start).Hours()), f.EndUnknown})
		}
		require.Equal(t, [][]any{
			{"older", 0, 6, false}, {"expired", 1, 4, false}, {"a/", 2, 3, false}, {"a/", 3, 6, false}, {"a/", 4, 5, false}, {"vanished", 5, 6, true},
		}, got)

		log.AuditEntries = slices.DeleteFunc(log.AuditEntries, func(a record.Act) bool { return a.Do == recipes.ActFreeze })
		freezes, err = ReadFreezes(ctx, &log, nil, true, time.Now())
		require.NoError(t, err)
		require.Equal(t, []Freeze{{Freeze: recipes.Freeze{Target: "a/"}, Ended: log.AuditEntries[0].At}}, freezes, "retention has deleted the start")
	})
}
