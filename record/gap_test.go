package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// testGapNeedsMissedEntries reports the gap that a backend has before its oldest entry, whether or not the history has that entry.
func testGapNeedsMissedEntries(t *testing.T, d database) {
	h, now := d.history(t), time.Now()
	gaps := record.Query{Actions: []recipes.Action{recipes.ActGap}}
	require.NoError(t, h.Note(t.Context(), "prod", recipes.Act{Do: recipes.ActBreak, Name: "deploy", At: now}))
	require.NoError(t, h.Note(t.Context(), "prod", recipes.Act{Do: recipes.ActGap, After: "50", At: now.Add(-time.Microsecond)}))
	require.Empty(t, acts(t, h, gaps))
	require.NoError(t, h.Note(t.Context(), "prod", recipes.Act{Do: recipes.ActGap, After: "100", At: now.Add(time.Second)}))
	require.Len(t, acts(t, h, gaps), 1)
}
