package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/record"
)

func TestConsoleAcceptsTheEndOfYear9999(t *testing.T) {
	t.Parallel()
	for _, zone := range []*time.Location{time.UTC, time.FixedZone("", -5*3600)} {
		now := time.Now().In(zone)
		until, err := parse.End("9999-12-31", now)
		require.NoError(t, err)
		received, err := parse.End(queryValues(record.Query{Until: until}).Get("until"), now)
		require.NoError(t, err)
		require.Equal(t, 9999, received.Year())
	}
}
