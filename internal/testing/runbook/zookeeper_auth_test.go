package runbook_test

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// rollOut replaces a workload with one that uses another URL. Both run for a while.
func rollOut(old *workload, url string) *workload {
	w := startWorkload(old.t, url)
	old.step("run beside the new clients", nothing, func() {})
	old.finish()
	return w
}

// zkAuthentication restricts the root to a user, and then changes that user's password.
func zkAuthentication(t *testing.T) {
	e, dir := zkserver.StartEnsemble(t), t.TempDir()
	as := func(password, acl string) string {
		file := filepath.Join(dir, password)
		require.NoError(t, os.WriteFile(file, []byte(password), 0o600))
		query := url.Values{"user": {"ann"}, "password-file": {file}}
		if acl != "" {
			query.Set("acl", acl)
		}
		return zkURL(e.Addrs()...) + "?" + query.Encode()
	}
	setACL := func(w *workload, password, acl string) {
		w.step("set the ACL "+acl, nothing, func() { e.Leader().CLI("addauth digest ann:"+password, "setAcl -R /locks "+acl) })
	}
	requireDenied := func(url string) {
		_, stderr, err := cli(t, url)("hold", "x", "--", "true")
		require.Error(t, err)
		require.Contains(t, stderr, "ACL does not allow this user")
	}

	w := startWorkload(t, zkURL(e.Addrs()...))
	w = rollOut(w, as("old", "world:anyone:cdrwa"))
	setACL(w, "old", "auth::cdrwa")
	w = rollOut(w, as("old", ""))
	setACL(w, "old", "auth::cdrwa")
	requireDenied(zkURL(e.Addrs()...))

	both := "digest:" + gozk.DigestACL(0, "ann", "old")[0].ID + ":cdrwa,digest:" + gozk.DigestACL(0, "ann", "new")[0].ID + ":cdrwa"
	w = rollOut(w, as("old", both))
	setACL(w, "old", both)
	w = rollOut(w, as("new", both))
	setACL(w, "new", "auth::cdrwa")
	w = rollOut(w, as("new", ""))
	setACL(w, "new", "auth::cdrwa")
	requireDenied(as("old", ""))
	w.finish()
}

// zkTLS moves the clients to TLS on the same port.
func zkTLS(t *testing.T) {
	e, ca := zkserver.StartEnsemble(t), testcert.NewAuthority(t, "ca")
	cert, key := ca.Server(t)
	store := filepath.Join(t.TempDir(), "server.pem")
	require.NoError(t, os.WriteFile(store, append(must(os.ReadFile(key)), must(os.ReadFile(cert))...), 0o600))
	w := startWorkload(t, zkURL(e.Addrs()...))
	restartEach(w, e, zkReconnects, "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "client.portUnification=true",
		"ssl.keyStore.location="+store, "ssl.keyStore.type=PEM", "ssl.clientAuth=none")
	rollOut(w, zkURL(e.Addrs()...)+"?cacert="+ca.File).finish()
}
