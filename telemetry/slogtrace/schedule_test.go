package slogtrace

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestLogsScheduleChanges(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	trace := New(newLogger(&out, slog.LevelInfo), nil)
	trace.ScheduleChanged(ctx, recipes.ScheduleInfo{Name: "reports", Schedule: "@daily", HolderSchedule: "@hourly", Differs: true})
	trace.ScheduleChanged(ctx, recipes.ScheduleInfo{Name: "reports", Schedule: "@daily", HolderSchedule: "@daily"})
	require.Equal(t, `level=WARN msg="job schedule not in effect, the holder has another" name=reports schedule=@daily holder=unknown holder_schedule=@hourly
level=INFO msg="job schedule in effect" name=reports schedule=@daily holder=unknown holder_schedule=@daily
`, out.String())
}
