package redis

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzReadLease parses arbitrary script replies.
func FuzzReadLease(f *testing.F) {
	f.Add("6GQ4…", int64(15000), int64(1), "1797756580123456", "1797756580123456", `{"kind":"mutex"}`)
	f.Add(withoutExpiry, int64(-1), int64(0), "0", "0", "")
	f.Add("", int64(1)<<62, int64(1), "1e300", "9000000000000000000", "\xff")
	f.Fuzz(func(t *testing.T, id string, left, hasMetadata int64, token, since, value string) {
		l, err := parseLease("name", []any{id, left, hasMetadata, token, since, value})
		require.NoError(t, err)
		require.GreaterOrEqual(t, int64(l.Left), int64(0))
		require.Less(t, l.Token, uint64(1)<<63)
		require.Equal(t, id, l.ID)
		_, err = json.Marshal(l)
		require.NoError(t, err)
		_, err = parseLease("name", []any{id, value, nil})
		require.Error(t, err)
	})
}

// FuzzNameOfNote checks that a key that is accepted as a metadata key maps back to itself.
func FuzzNameOfNote(f *testing.F) {
	l := layout{}
	f.Add(l.keys("jobs/daily")[1])
	f.Add("{1}lockctl:note:jobs/daily")
	f.Add("{1}lockctl:note:{2}lockctl:token")
	f.Fuzz(func(t *testing.T, key string) {
		if name, ok := l.nameOfMetadataKey(key); ok {
			require.Equal(t, key, l.keys(name)[1])
			require.False(t, reservedKey().MatchString(name))
		}
	})
}
