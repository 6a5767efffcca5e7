package job

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Some of these records would make a job count ticks forever.
func TestUnmarshalRejectsInvalidRecords(t *testing.T) {
	t.Parallel()
	const good = `{"schedule":"@every 1s","settled":"2026-03-01T12:00:00Z"`
	require.NoError(t, json.Unmarshal([]byte(good+"}"), &record{}))
	for _, bad := range []string{
		`{"schedule":"@every 1s"}`, `{"schedule":"@every 1s","settled":"9999-12-31T23:59:59Z"}`, `{"schedule":"@every 1s","settled":"2026-03-01T12:00:00+24:00"}`,
		good + `,"completed":"1066-10-14T09:00:00Z"}`, good + `,"current":{"tick":"2026-03-01T12:00:00Z","attempt":-2000000000}}`,
		good + `,"last":{"tick":"2026-03-01T12:00:00Z","attempt":1,"ended":"9999-12-31T23:59:59-01:00"}}`, `[]`,
	} {
		require.Error(t, json.Unmarshal([]byte(bad), &record{}), bad)
	}
}

// FuzzRecord checks that for any record that decodes, the next few steps write records that decode too.
func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"schedule":"@every 1m0s","settled":"2026-03-01T12:00:00Z","completed":"2026-03-01T12:00:00Z","last":{"tick":"2026-03-01T12:00:00Z",` +
		`"attempt":1,"token":"4096","session":"s","by":{"program":"app"},"started":"2026-03-01T12:00:00Z","ended":"2026-03-01T12:00:01Z","outcome":"completed"},"token":"4096","write":2}`))
	f.Add([]byte(`{"schedule":"CRON_TZ=UTC 0 0 29 2 *","settled":"1970-01-01T00:00:00Z","current":{"tick":"2020-02-29T00:00:00Z","attempt":2}}`))
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, data []byte) {
		var r record
		if json.Unmarshal(data, &r) != nil {
			return
		}
		s, err := parseSchedule(r.Schedule)
		if err != nil {
			return
		}
		p := &plan{schedule: s, delivery: AtLeastOnce, missed: RunEach, maxMissed: 10, maxAttempts: 3}
		for range 5 {
			next := p.step(r, situation{now: now, heldSince: now, self: Attempt{Token: 1}})
			if next.write == nil {
				return
			}
			stored, err := json.Marshal(next.write)
			require.NoError(t, err)
			r = record{}
			require.NoError(t, json.Unmarshal(stored, &r), string(stored))
		}
	})
}
