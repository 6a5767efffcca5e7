package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/recipes"
)

// A slowCloser is a client whose Close returns err after a delay.
type slowCloser struct {
	backend.Client
	delay time.Duration
	err   error
}

func (c slowCloser) Close() error {
	time.Sleep(c.delay)
	return c.err
}

func TestCloseReportsUnconfirmedRelease(t *testing.T) {
	var zookeeper backend.Backend
	for _, store := range backend.Stores() {
		if store.Schemes[0] == "zk" {
			zookeeper.Store = store
		}
	}
	const failed = "lockctl: context deadline exceeded\nlockctl: the lock may remain held until its TTL expires: "
	for name, c := range map[string]struct {
		client slowCloser
		signal bool
		took   time.Duration
		log    string
	}{
		"failover":            {client: slowCloser{delay: 8 * time.Second}, took: 8 * time.Second},
		"outage":              {client: slowCloser{delay: 20 * time.Second, err: errors.New("down")}, took: 20 * time.Second, log: failed + "down\n"},
		"signal in an outage": {client: slowCloser{delay: 20 * time.Second}, signal: true, took: ReleaseTimeout, log: failed + "interrupted"},
		"early signal":        {client: slowCloser{delay: time.Second}, signal: true, took: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
			require.NoError(t, err)
			defer stderr.Close()
			synctest.Test(t, func(t *testing.T) {
				signals := make(chan os.Signal, 1)
				if c.signal {
					signals <- syscall.SIGINT
				}
				r := &Runner{
					Env: &cmdutil.Env{Stderr: stderr}, Conn: &backend.Conn{Backend: zookeeper, Client: c.client, Recipes: new(recipes.Client)},
					Signals: signals, unconfirmed: new(unconfirmedRelease), restoreSignals: func() {},
				}
				err := r.Release(&cmdutil.ExitError{Code: 7}, ReleaseTimeout, func(ctx context.Context) error {
					<-ctx.Done()
					return ctx.Err()
				}, "released")
				start := time.Now()
				r.Close(&err)
				require.Equal(t, c.took, time.Since(start))
				require.Equal(t, 7, cmdutil.ExitCode(err))
				time.Sleep(c.client.delay) // lets an abandoned Close return
			})
			log, err := os.ReadFile(stderr.Name())
			require.NoError(t, err)
			require.Contains(t, string(log), c.log)
			require.Equal(t, c.log == "", len(log) == 0, "%s", log)
		})
	}
}
