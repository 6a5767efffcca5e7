package record_test

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func testClaimSeparatesIdentities(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	since := time.Now().Add(time.Hour) // only new holds reveal aliases
	follow := func(backend, lock string) {
		events := []recipes.Event{holdEvent(recipes.HoldRecord{Kind: recipes.KindMutex, Name: lock, Since: since})}
		require.NoError(t, r.Follow(t.Context(), backend, script(slices.Values(events))))
	}
	locks := func(backend string) (names []string) {
		for _, h := range holds(t, r, record.Query{Backend: backend}) {
			names = append(names, h.Name)
		}
		return names
	}
	must := func(name string, err error) string {
		require.NoError(t, err)
		return name
	}
	prod, staging := record.IdentityName("prod"), record.IdentityName("staging")

	require.Empty(t, must(r.Lookup(t.Context(), "db", "prod")))
	follow("db", "old")
	require.Equal(t, "db", must(r.Lookup(t.Context(), "db", "prod")))
	for range 2 {
		require.Equal(t, "db", must(r.Claim(t.Context(), "db", "prod")))
		require.Equal(t, staging, must(r.Claim(t.Context(), "db", "staging")))
	}
	require.Equal(t, staging, must(r.Lookup(t.Context(), "db", "unknown", "staging")))
	require.Empty(t, must(r.Lookup(t.Context(), "db", "unknown")))

	follow(staging, "new")
	follow("db", "mixed") // an earlier release records staging under the shared name
	follow(staging, "mixed")
	require.ElementsMatch(t, []string{"old", "mixed"}, locks(prod))
	require.Equal(t, []string{"new"}, locks(staging))

	alias := must(r.Claim(t.Context(), "proxy", "staging through the proxy"))
	follow(alias, "new")
	require.Equal(t, []string{"new"}, locks(alias), "other URLs of one backend still share its history")
}

func testConcurrentClaims(t *testing.T, d database) {
	r := d.record(t, d.open(t), nil)
	require.NoError(t, r.Note(t.Context(), "db", recipes.Act{At: at(1)}))
	var winners atomic.Int32
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() {
			name, err := r.Claim(t.Context(), "db", strconv.Itoa(i))
			if assert.NoError(t, err) && name == "db" {
				winners.Add(1)
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, 1, winners.Load())
}
