package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func awaitStderr(t *testing.T, p *piped, want string) {
	t.Helper()
	testwait.Eventually(t, want, func() bool {
		text, err := os.ReadFile(p.cmd.Stderr.(*os.File).Name())
		return err == nil && strings.Contains(string(text), want)
	})
}

// TestAcquireDoesNotWaitBehindItself withholds the reply to the request that detaches the hold, until acquire has given up on it.
func TestAcquireDoesNotWaitBehindItself(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	link, err := faultlink.New(redisserver.Start(t).Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
	var once sync.Once
	link.Delay(100*time.Millisecond, 0)
	link.Observe(func(_ int, _ faultlink.Direction, data []byte) {
		if strings.Contains(string(data), `"expires"`) {
			once.Do(func() { go link.Stall(faultlink.Replies) })
		}
	})
	acquire := startPiped(t, lockctlCommand(t, "redis://"+link.Addr()+"?ttl=5s", "acquire", "x", "--for", "1h"))
	awaitStderr(t, acquire, "rejoining")
	link.Resume()
	_, err = recipes.ParseHoldKey(acquire.line())
	require.NoError(t, err)
}

func TestReleaseWaitsForADisconnectedStep(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
	url := "redis://" + server.Addr()
	mustOutput(t, url, "acquire x --for 1h --id 7")
	step := startPiped(t, lockctlCommand(t, "redis://"+link.Addr(), "hold", "x", "--id", "7", "--ttl", "12s", "--", "sh", "-c", "echo $$; exec sleep 600"))
	pid, err := strconv.Atoi(step.line())
	require.NoError(t, err)

	link.Stall(faultlink.Both)
	release := startPiped(t, lockctlCommand(t, url, "release", "x", "--id", "7", "-o", "json"))
	awaitStderr(t, release, "if that process is unreachable, this can take over 12s")
	require.Contains(t, mustOutput(t, url, "show x"), "being released")
	awaitStderr(t, startPiped(t, lockctlCommand(t, url, "renew", "x", "--id", "7", "--for", "1h")), "the hold is being released")
	require.Contains(t, release.line(), `"released":true`)
	require.ErrorIs(t, syscall.Kill(pid, 0), syscall.ESRCH)
}

func TestReleaseWaitsForRestart(t *testing.T) {
	t.Parallel()
	link, err := faultlink.New(redisserver.Start(t).Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
	url := "redis://" + link.Addr()
	key := strings.TrimSpace(mustOutput(t, url, "acquire x --for 1h"))

	link.Refuse()
	release := startPiped(t, lockctlCommand(t, url, "release", key, "-o", "json"))
	awaitStderr(t, release, "; retrying for up to 30s")
	link.Resume()
	require.Contains(t, release.line(), `"released":true`)
	mustRun(t, url, "hold", "x", "--try", "--", "true")
}

func TestAcquireReportsExpiryOfLongTTL(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "locks.db") + "?ttl=1h"
	for name, url := range map[string]string{"lease": withLeases(url), "queued": url} {
		var hold struct {
			Key     recipes.HoldKey
			Expires time.Time
		}
		start := time.Now()
		require.NoError(t, json.Unmarshal([]byte(mustOutput(t, url, "acquire "+name+" --for 1s -o json")), &hold))
		require.Equal(t, name == "lease", hold.Key.IsLease())
		require.WithinRange(t, hold.Expires, start.Add(time.Hour), time.Now().Add(time.Hour))
	}
}
