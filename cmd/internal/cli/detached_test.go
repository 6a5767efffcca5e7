package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestReleaseWaitsForRestart(t *testing.T) {
	t.Parallel()
	link, err := faultlink.New(redisserver.Start(t).Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
	url := "redis://" + link.Addr()
	key := strings.TrimSpace(mustOutput(t, url, "acquire x --for 1h"))

	link.Refuse()
	release := startPiped(t, lockctlCommand(t, url, "release", key, "-o", "json"))
	testwait.Eventually(t, "the outage to be reported", func() bool {
		text, err := os.ReadFile(release.cmd.Stderr.(*os.File).Name())
		return err == nil && strings.Contains(string(text), "; retrying for up to 30s")
	})
	link.Resume()
	require.Contains(t, release.line(), `"released":true`)
	mustRun(t, url, "hold", "x", "--try", "--", "true")
}

func TestAcquireReportsExpiryOfLongTTL(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "locks.db") + "?ttl=1h"
	for _, name := range []string{"lease", "queued"} {
		var hold struct {
			Key     recipes.HoldKey
			Expires time.Time
		}
		start := time.Now()
		require.NoError(t, json.Unmarshal([]byte(mustOutput(t, url, "acquire "+name+" --for 1s -o json")), &hold))
		require.Equal(t, name == "lease", hold.Key.IsLease())
		require.WithinRange(t, hold.Expires, start.Add(time.Hour), time.Now().Add(time.Hour))
		mustOutput(t, url, "set x 1") // creates the tables for recipes
	}
}
