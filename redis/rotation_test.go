package redis_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
)

// TestRotatedCertificatesAreReloaded replaces all certificate files while a lock is held.
func TestRotatedCertificatesAreReloaded(t *testing.T) {
	t.Parallel()
	front := tlsfront.Start(t, redisserver.Start(t).Addr())
	files := "&cacert=" + front.CA + "&cert=" + front.Cert + "&key=" + front.Key
	c := dial(t, "rediss://"+front.Addr()+"?ttl=8s"+files, nil)
	front.RequireSurvivesRotation(t, fencedLock(t, c, "job"))
	front.RequireLostWithStaleCert(t, fencedLock(t, c, "job"))
	front.Rotate(t) // so that Close can reach the server
}

func TestRotatedPasswordIsReloaded(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	require.NoError(t, admin.ConfigSet(testContext(t), "requirepass", "secret").Err())
	require.NoError(t, admin.Do(testContext(t), "auth", "secret").Err())
	file := passwordFile(t, "secret")
	c := dial(t, "redis://"+server.Addr()+"?password-file="+file, nil)
	h := fencedLock(t, c, "job")
	require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
	require.NoError(t, admin.ConfigSet(testContext(t), "requirepass", "another").Err())
	require.NoError(t, admin.ClientKillByFilter(testContext(t), "type", "normal", "skipme", "yes").Err())
	require.NoError(t, h.Unlock(testContext(t)))
}
