package console

import (
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParsePeriodAsPeopleWriteIt(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 20, 12, 0, 0, 0, time.UTC)
	for query, want := range map[string][2]string{
		"at=2026-12-01T03:00Z&span=1h":         {"2026-12-01 02:30:00", "2026-12-01 03:30:00"},
		"at=2026-12-01T04:00+01:00&span=2days": {"2026-11-30 03:00:00", "2026-12-02 03:00:00"},
		"since=2026-12-01&until=2026-12-01":    {"2026-12-01 00:00:00", "2026-12-02 00:00:00"},
		"until=2026-12-01":                     {"2026-12-01 00:00:00", "2026-12-02 00:00:00"},
		"span=7d":                              {"2026-12-13 12:00:00", "2026-12-20 12:00:00"},
		"since=2026-12-01&span=2h":             {"2026-12-01 00:00:00", "2026-12-01 02:00:00"},
		"until=2026-12-01&span=2h":             {"2026-12-01 22:00:00", "2026-12-02 00:00:00"},
		"since=2h&until=1h&span=1h":            {"2026-12-20 10:00:00", "2026-12-20 11:00:00"},
		"at=11:00+01:00":                       {"2026-12-20 09:30:00", "2026-12-20 10:30:00"},
		"at=2026-12-01+04:00+0100":             {"2026-12-01 02:30:00", "2026-12-01 03:30:00"},
		"at=2026-12-01+04:00":                  {"2026-12-01 03:30:00", "2026-12-01 04:30:00"},
		"since=2+hours+ago":                    {"2026-12-20 10:00:00", "2026-12-20 12:00:00"},
	} {
		values, err := url.ParseQuery(query)
		require.NoError(t, err)
		p, err := parsePeriod(values.Get, now)
		require.NoError(t, err, query)
		require.Equal(t, want, [2]string{p.From.UTC().Format(time.DateTime), p.Until.UTC().Format(time.DateTime)}, query)
	}
}
