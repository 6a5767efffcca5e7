package etcd_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// startAuthServer starts a server on which the user "team", with password "secret", can access only /team/.
func startAuthServer(t testing.TB, tokenTTL time.Duration, more ...grpc.ServerOption) *etcdtest.Server {
	t.Helper()
	o := etcdtest.Options()
	o.TokenTTL = tokenTTL
	o.GRPC = more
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
	hold := lock(t, mutex(t, a, "job"))
	waiter := lockAsync(ctx, mutex(t, b, "job"))
	awaitQueueLen(t, a, 2)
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
		{"no credentials", url + "/team", nil, "user name is empty"},
		{"another root", url + "/other", &etcd.Options{User: "team", Password: "secret"}, "permission denied: the user needs permission for the prefix /other/"},
	}
	for _, c := range cases {
		start := time.Now()
		_, err := etcd.Dial(context.Background(), c.url, c.opts)
		require.ErrorIs(t, err, recipes.ErrDenied, c.name)
		require.NotErrorIs(t, err, recipes.ErrUnavailable, c.name)
		require.ErrorContains(t, err, c.wantErr)
		require.ErrorContains(t, err, server.Addr())
		require.NotContains(t, err.Error(), "secret")
		require.Less(t, time.Since(start), 5*time.Second, c.name)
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

// TestDialWithPasswordRequiresAuth checks that a password is not silently ignored by a server that has authentication
// disabled, where it would protect nothing.
func TestDialWithPasswordRequiresAuth(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	_, err := etcd.Dial(context.Background(), "etcd://"+server.Addr(), teamOptions())
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "authentication is not enabled")
}

// TestLocksWorkAfterAuthTokenExpires waits until the tokens that the client's streams were opened with have expired.
func TestLocksWorkAfterAuthTokenExpires(t *testing.T) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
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
	t.Run("3.5.5", func(t *testing.T) {
		t.Parallel()
		server := startAuthServer(t, time.Second, grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return h(srv, legacyWatchStream{s})
		}))
		testTokensExpire(t, server.Addr())
	})
}

// A legacyWatchStream reports an expired token as "permission denied", like etcd 3.5.5.
type legacyWatchStream struct{ grpc.ServerStream }

func (o legacyWatchStream) SendMsg(m any) error {
	if r, ok := m.(*pb.WatchResponse); ok && r.CancelReason == rpctypes.ErrGRPCInvalidAuthToken.Error() {
		m = &pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Created: r.Created, Canceled: r.Canceled, CancelReason: rpctypes.ErrGRPCPermissionDenied.Error()}
	}
	return o.ServerStream.SendMsg(m)
}

func testTokensExpire(t *testing.T, addr string) {
	url := "etcd://" + addr
	opts := teamOptions()
	opts.TTL = waitTimeout // long enough that no renewal refreshes the token
	a, b := dial(t, url, opts), dial(t, url, opts)
	held := lock(t, mutex(t, a, "job"))
	waiting := lockAsync(context.Background(), mutex(t, b, "job"))
	awaitQueueLen(t, a, 2)
	start := time.Now()
	eventually(t, "tokens to expire", func() bool { return time.Since(start) > 4*time.Second })
	unlock(t, held)
	unlock(t, waiting.Granted(t))
	for range 3 {
		hold := lock(t, mutex(t, a, "job"))
		waiter := lockAsync(context.Background(), mutex(t, b, "job"))
		awaitQueueLen(t, a, 2)
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
	}
}

// TestRenewalsDoNotReauthenticate matters because each authentication costs a raft entry and a slow hash.
func TestRenewalsDoNotReauthenticate(t *testing.T) {
	t.Parallel()
	server := startAuthServer(t, 0)
	opts := teamOptions()
	opts.TTL = 2 * time.Second
	hold := lock(t, mutex(t, dial(t, "etcd://"+server.Addr(), opts), "job"))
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
	t.Parallel()
	server := startAuthServer(t, 0)
	url := "etcd://" + server.Addr()
	opts := teamOptions()
	opts.TTL = 2 * time.Second
	a, err := etcd.Dial(context.Background(), url, opts)
	require.NoError(t, err)
	defer a.Close()
	hold := lock(t, mutex(t, a, "job"))
	root := rootClient(t, server)
	_, err = root.UserRevokeRole(context.Background(), "team", "team")
	require.NoError(t, err)
	_, err = a.Objects(context.Background(), recipes.Filter{})
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = mutex(t, a, "other").Lock(context.Background())
	require.ErrorIs(t, err, recipes.ErrDenied)
	select {
	case <-hold.Context().Done():
	case <-time.After(waitTimeout):
		t.Fatal("the hold was not lost although its session cannot be renewed")
	}
	require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
}
