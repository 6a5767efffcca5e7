package ratelimit

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const storedRecord = `{"rate":{"tokens":100,"per":1000000000},"burst":100,"policy":"bucket","mode":"leased","period":1000000000,"born":"x","t":5,` +
	`"lag":-1,"level":60,"procs":{"a":{"out":40,"until":1000,"at":5,"demand":40,"seq":1,"grant":40,"t":5,"lag":-1}}}`

func TestUnmarshalRejectsInvalidRecords(t *testing.T) {
	t.Parallel()
	require.NoError(t, json.Unmarshal([]byte(storedRecord), &record{}))
	for field, bad := range map[string]any{
		"t": -1, "lag": int64(-1 << 62), "level": int64(1 << 62), "burst": -5, "period": 1, "policy": "none", "rate": 7,
		"slots": []slot{{At: 1 << 62}}, "procs": map[string]proc{"a": {Out: -1}},
	} {
		var fields map[string]any
		require.NoError(t, json.Unmarshal([]byte(storedRecord), &fields))
		fields[field] = bad
		data, err := json.Marshal(fields)
		require.NoError(t, err)
		require.Error(t, json.Unmarshal(data, &record{}), string(data))
	}
}

// FuzzRecord checks that any record that decodes grants no more than its capacity, and can be encoded and decoded again
// after an update.
func FuzzRecord(f *testing.F) {
	f.Add([]byte(storedRecord), int64(time.Second))
	f.Add([]byte(`{"rate":{"tokens":5,"per":60000000000},"policy":"window","mode":"exact","period":1000000000,"born":"x","t":9,"slots":[{"at":0,"spent":3}]}`), int64(1))
	f.Fuzz(func(t *testing.T, data []byte, moment int64) {
		var s record
		if json.Unmarshal(data, &s) != nil || moment < 0 || moment > int64(time.Hour) {
			return
		}
		c := clock{sent: unknown}
		c.observe(&s, moment)
		g := s.apply(update{id: "me", seq: 1, need: 1, demand: 10}, &c, moment+1)
		require.GreaterOrEqual(t, g.tokens, int64(0))
		require.LessOrEqual(t, g.tokens, s.capacity())
		stored, err := json.Marshal(s)
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(stored, &record{}), string(stored))
	})
}

// FuzzParseRate checks that any rate that parses is valid and survives a round trip through String.
func FuzzParseRate(f *testing.F) {
	for _, seed := range []string{"100/s", "5/10m", "1000/1h30m", "5 / day", "1/", "/s", "9999999999999/s", "1/1e9s", "1/1.5s"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRate(text)
		if err != nil {
			return
		}
		require.Empty(t, r.problem())
		again, err := ParseRate(r.String())
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}
