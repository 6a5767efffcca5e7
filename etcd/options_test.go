package etcd_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestDialRejectsInvalidOptions checks that validation precedes any request. Nothing listens at the address.
func TestDialRejectsInvalidOptions(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "")
	addr := unusedAddr(t)
	url := "etcd://" + addr
	missing := filepath.Join(t.TempDir(), "missing")
	cases := []struct {
		url     string
		opts    etcd.Options
		field   string
		wantErr string
	}{
		{url: "", field: "backend URL", wantErr: "must begin with etcd://"},
		{url: "zk://" + addr, field: "backend URL", wantErr: "must begin with etcd://"},
		{url: "etcd://user@" + addr, field: "backend URL", wantErr: "without a password"},
		{url: url + "/a//b", field: "backend URL", wantErr: "root"},
		{url: url + "?ttl=15", field: "backend URL", wantErr: "ttl"},
		{url: url + "?ttl=25h", field: "Options.TTL", wantErr: "24h"},
		{url: url + "?nonsense=1", field: "backend URL", wantErr: "nonsense"},
		{url: url + "?cert=c", field: "backend URL", wantErr: "cert and key together"},
		{url: url + "?cacert=" + missing, field: "backend URL", wantErr: missing},
		{url: url + "?cert=" + missing + "&key=" + missing, field: "backend URL", wantErr: missing},
		{url: url + "?user=u&password-file=" + missing, field: "backend URL", wantErr: missing},
		{url: url + "?password-file=" + missing, field: "backend URL", wantErr: "no user"},
		{url: url + "?user=u", field: "backend URL", wantErr: "password"},
		{url: url, opts: etcd.Options{User: "u"}, field: "backend URL", wantErr: "password"},
		{url: url, opts: etcd.Options{Password: "p"}, field: "Options.User", wantErr: "password"},
		{url: url, opts: etcd.Options{Root: "locks"}, field: "Options.Root", wantErr: "begin"},
		{url: url, opts: etcd.Options{Root: "/"}, field: "Options.Root", wantErr: "begin"},
		{url: url, opts: etcd.Options{Root: "/a/"}, field: "Options.Root", wantErr: "element"},
		{url: url, opts: etcd.Options{Root: "/a b"}, field: "Options.Root", wantErr: "printable"},
		{url: url, opts: etcd.Options{TTL: -1}, field: "Options.TTL", wantErr: "between"},
		{url: url, opts: etcd.Options{TTL: 25 * time.Hour}, field: "Options.TTL", wantErr: "between"},
		{url: url, opts: etcd.Options{Client: recipes.ClientOptions{ConnectTimeout: -1}}, field: "ClientOptions.ConnectTimeout", wantErr: "negative"},
		{url: url, opts: etcd.Options{Client: recipes.ClientOptions{CloseTimeout: -1}}, field: "ClientOptions.CloseTimeout", wantErr: "negative"},
	}
	for _, c := range cases {
		c.opts.Client.ConnectTimeout = cmp.Or(c.opts.Client.ConnectTimeout, time.Hour)
		ctx := testwait.Context(t)
		client, err := etcd.Dial(ctx, c.url, &c.opts)
		require.Nil(t, client)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", c)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, c.field, invalid.Field, "%+v", c)
		require.ErrorContains(t, err, c.wantErr)
		require.NoError(t, ctx.Err(), "Dial must not try to connect: %+v", c)
	}
}

func TestOpenRejectsNilClient(t *testing.T) {
	t.Parallel()
	_, err := etcd.Open(context.Background(), nil, nil)
	var invalid *recipes.InvalidError
	require.ErrorAs(t, err, &invalid)
	require.Equal(t, "client", invalid.Field)
}

func TestOptionsOverrideURL(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url := "etcd://" + server.Addr() + "/from-url?ttl=30m"
	start := time.Now()
	c := dial(t, url, &etcd.Options{Root: "/from-options", TTL: quiet.TTL - 500*time.Millisecond})
	hold := lock(t, c, "job")
	require.NotEmpty(t, keys(t, server, "/from-options/lock/job/"))
	require.Empty(t, keys(t, server, "/from-url/"))
	const lifetime = quiet.TTL * 7 / 8 // the TTL is rounded up to a second
	require.WithinRange(t, hold.Deadline(), start.Add(lifetime), time.Now().Add(lifetime))
	unlock(t, hold)

	start = time.Now()
	byURL := dial(t, url, nil)
	hold = lock(t, byURL, "job")
	require.NotEmpty(t, keys(t, server, "/from-url/lock/job/"))
	require.Greater(t, hold.Deadline().Sub(start), 20*time.Minute)
	unlock(t, hold)

	_, err := etcd.Dial(context.Background(), "etcd://"+server.DirectAddr(), &etcd.Options{
		TLS: &tls.Config{MinVersion: tls.VersionTLS12}, Client: recipes.ClientOptions{ConnectTimeout: time.Second},
	})
	require.ErrorIs(t, err, recipes.ErrUnavailable, "TLS against a plaintext server")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "does not use TLS")
}
