package etcd_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// startTLSServer starts a server that requires client certificates signed by ca.
func startTLSServer(t testing.TB, ca *testcert.Authority, names ...string) *etcdtest.Server {
	t.Helper()
	o := etcdtest.Options()
	o.CertFile, o.KeyFile = ca.Server(t, names...)
	o.ClientCAFile = ca.File
	return etcdtest.StartWith(t, o)
}

func TestLocksWorkOverMutualTLS(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	server := startTLSServer(t, ca)
	cert, key := ca.Client(t)
	url := "etcd://" + server.Addr() + "?cacert=" + ca.File + "&cert=" + cert + "&key=" + key
	a, b := dial(t, url, nil), dial(t, url, nil)
	hold, waiter := contend(t, a, b)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	v := startViewer(t, a)
	hold = lock(t, b, "job")
	v.until(t, "the lock", func() bool { return v.locks["job"] == 1 })
	unlock(t, hold)

	pair, err := tls.LoadX509KeyPair(cert, key)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(ca.Cert)
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, Certificates: []tls.Certificate{pair}}
	unlock(t, lock(t, dial(t, "etcd://"+server.Addr(), &etcd.Options{TLS: config}), "job"))
}

func TestDialReportsTLSFailures(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ca, other := testcert.NewAuthority(t, "ca"), testcert.NewAuthority(t, "other")
	server := startTLSServer(t, ca)
	cert, key := ca.Client(t)
	otherCert, otherKey := other.Client(t)
	url := "etcd://" + server.Addr()
	cases := []struct{ name, url, wantErr string }{
		{"wrong authority", url + "?cacert=" + other.File + "&cert=" + cert + "&key=" + key, "certificate signed by unknown authority"},
		{"the system's authorities", url + "?tls=true&cert=" + cert + "&key=" + key, "certificate signed by unknown authority"},
		{"no client certificate", url + "?cacert=" + ca.File, "tls: (certificate required|bad certificate)"}, // older servers send the latter
		{"client certificate of another authority", url + "?cacert=" + ca.File + "&cert=" + otherCert + "&key=" + otherKey, "certificate"},
		{"another name", url + "?server-name=elsewhere&cacert=" + ca.File + "&cert=" + cert + "&key=" + key, "elsewhere"},
		{"no TLS", url, ""},
	}
	for _, c := range cases {
		for _, opts := range withAndWithoutPassword() {
			t.Run(c.name, func(t *testing.T) {
				t.Parallel()
				opts.Client.ConnectTimeout = 2 * time.Second
				_, err := etcd.Dial(context.Background(), c.url, opts)
				require.ErrorIs(t, err, recipes.ErrUnavailable)
				require.Regexp(t, c.wantErr, err.Error())
				require.ErrorContains(t, err, server.Addr())
				require.NotContains(t, err.Error(), "rpc error")
			})
		}
	}
}

func TestTLSServerNameOverridesAddress(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	server := startTLSServer(t, ca, "etcd.example")
	cert, key := ca.Client(t)
	url := "etcd://" + server.Addr() + "?cacert=" + ca.File + "&cert=" + cert + "&key=" + key
	unlock(t, lock(t, dial(t, url+"&server-name=etcd.example", nil), "job"))
	opts := &etcd.Options{}
	opts.Client.ConnectTimeout = time.Second
	_, err := etcd.Dial(context.Background(), url, opts)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "127.0.0.1")
}
