package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func TestScheduleNotes(t *testing.T) {
	t.Parallel()
	tokyo := time.FixedZone("JST", 9*3600)
	for _, c := range []struct {
		cron, location, variable string
		local                    *time.Location
		want                     string
	}{
		{"0 3 * * *", "", "", time.UTC, ""},
		{"0 3 * * *", "", "TZ=Etc/UTC", time.UTC, ""},
		{"0 3 * * *", "", "TZ=UTC0", time.UTC, ""},
		{"0 3 * * *", "UTC", "TZ=Asia/Tokyo", tokyo, ""},
		{"CRON_TZ=UTC 0 3 * * *", "", "TZ=Asia/Tokyo", tokyo, ""},
		{"", "", "TZ=Asia/Tokyo", tokyo, ""},
		{"@every 1d", "", "TZ=Asia/Tokyo", tokyo, ""},
		{"*/5 * * * *", "", "TZ=Asia/Tokyo", tokyo, ""},
		{"0 * * * *", "", "TZ=Asia/Kolkata", tokyo, "add --location Asia/Kolkata"},
		{"0 3 * * *", "", "TZ=Asia/Tokyo", tokyo, "is scheduled in UTC, not in the local time zone (Asia/Tokyo); add --location Asia/Tokyo"},
		{"@daily", "", "TZ=:Europe/London", time.UTC, "add --location Europe/London"},
		{"0 3 * * *", "", "CRON_TZ=Asia/Tokyo", time.UTC, "add --location Asia/Tokyo"},
		{"0 3 * * *", "", "TZ=/nowhere/zoneinfo/Asia/Tokyo", tokyo, "add --location Asia/Tokyo"},
		{"0 3 * * *", "", "TZ=/nowhere/localtime", tokyo, "(JST); add --location ZONE"},
		{"0 3 * * *", "", "TZ=CET-1CEST", time.UTC, "(CET-1CEST); add --location ZONE"},
		{"0 3 * * *", "", "", tokyo, "is scheduled in UTC"},
		{"TZ=UTC */45 * * * *", "", "", time.UTC, "uneven intervals"},
	} {
		env := &cmdutil.Env{Environ: []string{c.variable}}
		got := strings.Join(scheduleNotes(c.cron, c.location, c.local, env.Getenv), "\n")
		assert.Contains(t, got, c.want, "%+v", c)
		assert.Equal(t, c.want == "", got == "", "%+v: %s", c, got)
	}
}
