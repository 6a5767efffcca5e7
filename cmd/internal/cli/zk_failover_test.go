package cli

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// TestCommandsSurviveSilentZooKeeperLeader runs commands without flags before, during and after the slowest failover of
// a stock ensemble. It is not parallel, because other tests would slow the election down.
func TestCommandsSurviveSilentZooKeeperLeader(t *testing.T) {
	soak.Only(t)
	server := zkserver.StartStock(t, 3)
	url, dir := "zk://"+strings.Join(server.Addrs(), ","), t.TempDir()
	var checks []func()
	start := func(code int, command string, script ...string) {
		args := strings.Fields(command)
		if len(script) > 0 {
			args = append(args, "--", "sh", "-c", script[0])
		}
		var stderr bytes.Buffer
		cmd := lockctlCommand(t, url, args...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		p, err := startProcess(cmd)
		require.NoError(t, err)
		t.Cleanup(p.kill)
		checks = append(checks, func() {
			select {
			case <-p.done:
			case <-time.After(waitTimeout):
				t.Fatalf("timed out waiting for %q to exit", command)
			}
			assert.Equal(t, code, cmd.ProcessState.ExitCode(), "%s: %s", command, &stderr)
			if strings.HasPrefix(command, "hold") {
				assert.Empty(t, stderr.String(), command)
			}
		})
	}
	// runUntil runs a command whose child exits with the code once the named file exists.
	runUntil := func(file string, code int, command string) {
		started := filepath.Join(t.TempDir(), "started")
		start(code, command, fmt.Sprintf("touch %q; until [ -e %s ]; do sleep 0.1; done; exit %d", started, file, code))
		testwait.Eventually(t, command+" to start", func() bool {
			_, err := os.Stat(started)
			return err == nil
		})
	}
	touch := func(file string) { require.NoError(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600)) }

	for _, file := range []string{"paused", "recovered"} {
		runUntil(file, 7, "hold "+file)
		start(0, "hold "+file, "true")
		runUntil(file, 7, "elect leader-"+file)
		start(0, "queue put "+file+" item")
		runUntil(file, 0, "queue take "+file)
	}
	server.Pause(t, server.Leader(t))
	outlasted := time.After(30 * time.Second) // without a renewal after the pause, a hold ends in this time
	touch("paused")
	start(7, "hold new", "exit 7")
	start(0, "hold tried --try", "true")
	start(0, "ls")
	start(0, "queue put new item")
	start(0, "limit take api --rate 10/s")
	<-outlasted
	touch("recovered")
	for _, check := range checks {
		check()
	}
}
