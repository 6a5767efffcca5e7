package redis_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

func TestRefusedWritesNameTheCause(t *testing.T) {
	t.Parallel()
	for cause, args := range map[string][]string{
		"reached maxmemory (OOM)":       {"--maxmemory", "1"},
		"too few replicas (NOREPLICAS)": {"--min-replicas-to-write", "1"},
		"cannot save to disk (MISCONF)": {"--save", "3600", "1", "--dbfilename", "blocked"},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			server := redisserver.Start(t, args...)
			info := server.Client(t).Info(t.Context(), "server").Val()
			if args[0] == "--min-replicas-to-write" && strings.Contains(info, "redis_version:6.") {
				t.Skip("Redis 6 does not apply min-replicas-to-write to scripts")
			}
			if admin := server.Client(t); args[0] == "--save" { // a directory cannot be replaced by the snapshot
				dir := admin.ConfigGet(t.Context(), "dir").Val()["dir"]
				require.NotEmpty(t, dir)
				require.NoError(t, os.Mkdir(filepath.Join(dir, "blocked"), 0o700))
				require.NoError(t, admin.BgSave(t.Context()).Err())
				testwait.Eventually(t, "the snapshot to fail", func() bool { return admin.Del(t.Context(), "x").Err() != nil })
				defer admin.ConfigSet(t.Context(), "save", "") // or the server would refuse to stop
			}
			client, err := redis.OpenLeases(server.Client(t), nil)
			require.NoError(t, err)
			t.Cleanup(func() { _ = client.Close() })
			m, err := client.Mutex("x", nil)
			require.NoError(t, err)
			_, err = m.TryLock(t.Context())
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.ErrorContains(t, err, cause)

			// The second caller waits behind the first, and sends no request of its own.
			background, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				_, _ = m.Lock(background) // fails when canceled
			}()
			defer func() { cancel(); <-done }()
			for range 2 {
				testwait.Eventually(t, "a timeout to name the cause", func() bool {
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					defer cancel()
					_, err := m.Lock(ctx)
					require.ErrorIs(t, err, context.DeadlineExceeded)
					return strings.Contains(err.Error(), cause)
				})
			}
		})
	}
}
