package etcd_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/recipes"
)

// startAuthServer starts a server on which the user "team", with password "secret", can access only /team/.
func startAuthServer(t testing.TB, tokenTTL time.Duration) *etcdtest.Server {
	t.Helper()
	o := etcdtest.Options()
	o.TokenTTL = tokenTTL
	server := etcdtest.StartWith(t, o)
	enableAuth(t, server.Client(t))
	return server
}

// enableAuth creates the users "team" and "root", and enables authentication.
func enableAuth(t testing.TB, c *clientv3.Client) {
	t.Helper()
	ctx := context.Background()
	steps := []func() error{
		func() error { _, err := c.RoleAdd(ctx, "team"); return err },
		func() error {
			_, err := c.RoleGrantPermission(ctx, "team", "/team/", clientv3.GetPrefixRangeEnd("/team/"),
				clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := c.UserAdd(ctx, "team", "secret"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "team", "team"); return err },
		func() error { _, err := c.UserAdd(ctx, "root", "rootpw"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := c.AuthEnable(ctx); return err },
	}
	for _, step := range steps {
		require.NoError(t, step())
	}
}

// teamOptions returns options with the credentials of the user "team".
func teamOptions() *etcd.Options {
	return &etcd.Options{Root: "/team", User: "team", Password: "secret"}
}

func rootClient(t testing.TB, server *etcdtest.Server) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{server.Addr()}, Username: "root", Password: "rootpw",
		DialTimeout: waitTimeout, Logger: zap.NewNop(),
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestAuthWithPermissionOnOneRoot(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, 0)
	url := "etcd://" + server.Addr()
	a, b, viewer := dial(t, url, teamOptions()), dial(t, url, teamOptions()), dial(t, url, teamOptions())

	ctx, cancel := context.WithCancel(context.Background())
	seen := make(chan int, 100)
	watched := make(chan error, 1)
	go func() {
		for change, err := range viewer.Watch(ctx, recipes.Filter{}) {
			if err != nil {
				watched <- err
				return
			}
			seen <- len(change.Object.Entries)
		}
		watched <- nil
	}()
	hold, waiter := contend(t, a, b)
	_, err := mutex(t, b, "job").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	locks, err := b.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, locks, 1)
	eventually(t, "the watch to show both entries", func() bool { return <-seen == 2 })
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	cancel()
	require.NoError(t, <-watched)

	require.NoError(t, a.Close())
	left, err := rootClient(t, server).Get(context.Background(), "/team/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	require.NoError(t, err)
	require.LessOrEqual(t, left.Count, int64(2), "at most b's session key and deduplication key")
}

func TestDialWithBadCredentialsIsDenied(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, 0)
	url := "etcd://" + server.Addr()
	cases := []struct {
		name    string
		url     string
		opts    *etcd.Options
		wantErr string
	}{
		{"wrong password", url + "/team", &etcd.Options{User: "team", Password: "wrong"}, "invalid user ID or password"},
		{"unknown user", url + "/team", &etcd.Options{User: "unknown", Password: "secret"}, "invalid user ID or password"},
		{"no credentials", url + "/team", &etcd.Options{}, "user name is empty"},
		{"another root", url + "/other", &etcd.Options{User: "team", Password: "secret"}, "permission denied: the user needs read permission for /other/"},
	}
	for _, c := range cases {
		c.opts.Client.ConnectTimeout = time.Hour
		ctx := testwait.Context(t)
		_, err := etcd.Dial(ctx, c.url, c.opts)
		require.ErrorIs(t, err, recipes.ErrDenied, c.name)
		require.NotErrorIs(t, err, recipes.ErrUnavailable, c.name)
		require.ErrorContains(t, err, c.wantErr)
		require.ErrorContains(t, err, server.Addr())
		require.NotContains(t, err.Error(), "secret")
		require.NoError(t, ctx.Err(), "%s: Dial must not retry", c.name)
	}
}

func TestAuthPasswordSources(t *testing.T) {
	server := startAuthServer(t, 0)
	url := "etcd://" + server.Addr() + "/team?user=team"
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	dial(t, url+"&password-file="+file, nil)
	dial(t, url+"&password-file="+file, &etcd.Options{User: "team", Password: "secret"})
	dial(t, url, &etcd.Options{Password: "secret"})
	dial(t, "etcd://"+server.Addr()+"/team?password-file="+file, &etcd.Options{User: "team"})
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	dial(t, url, nil)
	t.Setenv("LOCKCTL_PASSWORD", "wrong")
	dial(t, url, &etcd.Options{Password: "secret"})
	_, err := etcd.Dial(context.Background(), url, nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
}

func TestAuthIsEnabledUnderRunningClients(t *testing.T) {
	t.Parallel()
	server, opts := etcdtest.Start(t), teamOptions()
	var warnings []string
	opts.Warn = func(problem string) { warnings = append(warnings, problem) }
	url := "etcd://" + server.Addr()
	hold, waiter := contend(t, dial(t, url, opts), dial(t, url, opts))
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[0], "authentication disabled")

	enableAuth(t, server.Client(t))
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	dial(t, url, opts)
	require.Len(t, warnings, 2)
}

// TestLocksWorkAfterAuthTokenExpires waits until the tokens that the client's streams were opened with have expired.
// "make soak" also runs it on etcd 3.4.16, which reports an expired token on a watch as "permission denied".
func TestLocksWorkAfterAuthTokenExpires(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	t.Run("default", func(t *testing.T) {
		t.Parallel()
		testTokensExpire(t, startAuthServer(t, time.Second).Addr())
	})
	t.Run("installed", func(t *testing.T) { // 3.4 on Debian 12
		t.Parallel()
		addr := etcdtest.StartInstalled(t, "--auth-token-ttl=1", "--bcrypt-cost=4")
		admin, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
		require.NoError(t, err)
		defer admin.Close()
		enableAuth(t, admin)
		testTokensExpire(t, addr)

		status, err := admin.Status(context.Background(), addr)
		if err != nil || !strings.HasPrefix(status.Version, "3.4.") {
			return // later versions answer Status only for authenticated users
		}
		own, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "team", Password: "secret", Logger: zap.NewNop()})
		require.NoError(t, err)
		defer own.Close()
		var warning string
		c, err := etcd.Open(context.Background(), own, &etcd.Options{Root: "/team", Warn: func(problem string) { warning = problem }})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.Contains(t, warning, "use etcd.Dial")
	})
}

func testTokensExpire(t *testing.T, addr string) {
	url := "etcd://" + addr
	opts := teamOptions()
	opts.TTL = waitTimeout // long enough that no renewal refreshes the token
	a, b := dial(t, url, opts), dial(t, url, opts)
	held, waiting := contend(t, a, b)
	start := time.Now()
	eventually(t, "tokens to expire", func() bool { return time.Since(start) > 4*time.Second })
	unlock(t, held)
	unlock(t, waiting.Granted(t))
	for range 3 {
		hold, waiter := contend(t, a, b)
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
	}
}

// TestRenewalsDoNotReauthenticate matters because each authentication costs a raft entry and a slow hash.
func TestRenewalsDoNotReauthenticate(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := startAuthServer(t, 0)
	opts := teamOptions()
	opts.TTL = 2 * time.Second
	hold := lock(t, dial(t, "etcd://"+server.Addr(), opts), "job")
	eventually(t, "the session's streams to be open", func() bool {
		calls := server.Calls()
		return calls["LeaseKeepAlive"] > 0 && calls["Watch"] > 0
	})
	before := server.Calls()
	eventually(t, "renewals", func() bool {
		return server.Calls()["LeaseKeepAlive"] >= before["LeaseKeepAlive"]+5
	})
	require.Equal(t, before["Authenticate"], server.Calls()["Authenticate"])
	unlock(t, hold)
}

func TestRevokedPermissionLosesHold(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := startAuthServer(t, 0)
	url := "etcd://" + server.Addr()
	opts := teamOptions()
	opts.TTL = 2 * time.Second
	a, err := etcd.Dial(context.Background(), url, opts)
	require.NoError(t, err)
	defer a.Close()
	hold := lock(t, a, "job")
	lease, err := strconv.ParseInt(hold.SessionID(), 16, 64)
	require.NoError(t, err)
	_, err = server.Client(t).KeepAliveOnce(testwait.Context(t), clientv3.LeaseID(lease))
	root, anyoneRenews := rootClient(t, server), err == nil
	_, err = root.UserRevokeRole(context.Background(), "team", "team")
	require.NoError(t, err)
	_, err = a.Objects(context.Background(), recipes.Filter{})
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = mutex(t, a, "other").Lock(context.Background())
	require.ErrorIs(t, err, recipes.ErrDenied)
	if anyoneRenews { // as on 3.4 and 3.5.16, so the lock lasts until Close
		renewals := server.Calls()["LeaseKeepAlive"]
		eventually(t, "renewals", func() bool { return server.Calls()["LeaseKeepAlive"] > renewals+5 })
		require.ErrorIs(t, hold.Unlock(testwait.Context(t)), recipes.ErrDenied)
		_ = a.Close() // may be denied, and the lease then expires
		eventually(t, "the lock to be free", func() bool {
			left, err := root.Get(context.Background(), "/team/lock/", clientv3.WithPrefix(), clientv3.WithCountOnly())
			return err == nil && left.Count == 0
		})
		return
	}
	testwait.Await(t, hold.Context().Done(), "the hold to be lost")
	require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
}

// TestDocumentedPermissionsSuffice creates a user with the commands from the docs. The user must have full access below
// the root, and none elsewhere.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	testserver.Find(t, "etcdctl")
	text, err := os.ReadFile("../docs/reference/stores/etcd.md")
	require.NoError(t, err)
	commands := regexp.MustCompile(`(?m)^    +(etcdctl .*)$`).FindAllSubmatch(text, -1)
	require.Len(t, commands, 7)
	dir := t.TempDir()
	for _, name := range []string{"password", "root-password"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("secret\n"), 0o600))
	}
	server := etcdtest.Start(t)
	for _, command := range commands {
		cmd := exec.Command("sh", "-c", string(command[1]))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "ETCDCTL_API=3", "ETCDCTL_ENDPOINTS="+server.Addr())
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", command[1], out)
	}

	url := "etcd://ann@" + server.Addr()
	secret := &etcd.Options{Password: "secret"}
	a, b := dial(t, url+"/locks", secret), dial(t, url+"/locks", secret)
	hold, waiter := contend(t, a, b)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	r, err := recipes.NewRegister[int](a, "n")
	require.NoError(t, err)
	_, err = r.CompareAndSwap(context.Background(), 0, 1)
	require.NoError(t, err)
	_, err = etcd.Dial(context.Background(), url+"/lock", secret)
	require.ErrorIs(t, err, recipes.ErrDenied)
}

// TestRotatedCertificatesAreReloaded replaces all certificate files while a lock is held.
func TestRotatedCertificatesAreReloaded(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	front := tlsfront.Start(t, etcdtest.Start(t).Addr())
	c := dial(t, "etcd://"+front.Addr()+"?ttl=8s&cacert="+front.CA+"&cert="+front.Cert+"&key="+front.Key, nil)
	front.RequireSurvivesRotation(t, lock(t, c, "job"))
	front.RequireLostWithStaleCert(t, lock(t, c, "job"))
	front.Rotate(t) // so that Close can revoke the session
}

func TestRotatedPasswordIsReloaded(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := startAuthServer(t, time.Hour)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	c := dial(t, "etcd://"+server.Addr()+"/team?ttl=8s&user=team&password-file="+file, nil)
	hold := lock(t, c, "job")
	require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
	_, err := rootClient(t, server).UserChangePassword(context.Background(), "team", "another")
	require.NoError(t, err)
	unlock(t, hold)
	unlock(t, lock(t, c, "job"))
}
