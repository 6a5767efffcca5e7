package ui

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

func TestLongListsKeepProblemsAndBusyRows(t *testing.T) {
	t.Parallel()
	row := func(name string, u urgency, rate float64) flowRow {
		return flowRow{Snapshot: &live.Snapshot{Object: recipes.Object{Name: name}}, urgency: u, succeeded: rate}
	}
	rows := []flowRow{row("busy", urgencyNone, 5), row("with-problem", urgencyProblem, 0)}
	for i := range maxTableRows {
		rows = append(rows, row(fmt.Sprint("paused-", i), urgencyFlagged, 0))
	}
	shown, more := selectRows(rows)
	require.Equal(t, 2, more)
	require.Equal(t, "with-problem", shown[0].Object.Name)
	require.Equal(t, "busy", shown[len(shown)-1].Object.Name)
}
