package etcd_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
)

// TestRotatedCertificatesAreReloaded replaces all certificate files while a lock is held.
func TestRotatedCertificatesAreReloaded(t *testing.T) {
	t.Parallel()
	front := tlsfront.Start(t, etcdtest.Start(t).Addr())
	c := dial(t, "etcd://"+front.Addr()+"?ttl=8s&cacert="+front.CA+"&cert="+front.Cert+"&key="+front.Key, nil)
	front.RequireSurvivesRotation(t, lock(t, mutex(t, c, "job")))
	front.RequireLostWithStaleCert(t, lock(t, mutex(t, c, "job")))
	front.Rotate(t) // so that Close can revoke the session
}

func TestRotatedPasswordIsReloaded(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, time.Hour)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	c := dial(t, "etcd://"+server.Addr()+"/team?ttl=8s&user=team&password-file="+file, nil)
	hold := lock(t, mutex(t, c, "job"))
	require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
	_, err := rootClient(t, server).UserChangePassword(context.Background(), "team", "another")
	require.NoError(t, err)
	unlock(t, hold)
	unlock(t, lock(t, mutex(t, c, "job")))
}
