package monitoring

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

func TestLongHoldsAreConfirmed(t *testing.T) {
	t.Parallel()
	old, now := time.Now().Add(-5*time.Hour), time.Now()
	listings := []map[string]time.Time{
		{"stuck": old, "acquired just before the first listing": old, "acquired just before the second listing": now},
		{"stuck": old, "acquired just before the first listing": now, "acquired just before the second listing": old},
	}
	found, err := evaluateConfirmed(t.Context(), problems.Defaults(), problems.Source{}, func() (objects []recipes.Object, _ error) {
		for name, since := range listings[0] {
			objects = append(objects, recipes.Object{
				Kind: recipes.KindMutex, Name: name, Entries: []recipes.Entry{{Since: old}}, Holding: 1, HoldingSince: []time.Time{since},
			})
		}
		listings = listings[1:]
		return objects, nil
	})
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, "stuck", found[0].Name)
}
