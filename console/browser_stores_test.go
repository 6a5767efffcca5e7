package console

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// A realStore is an etcd or ZooKeeper server, with a console that has a history and allows changes. The console's only
// backend is "prod".
type realStore struct {
	fixture
	scheme, addr string
	link         *faultlink.Link // between the console and the server
}

// onRealStores runs a test on etcd and on ZooKeeper, in parallel. Without rules, the console uses the defaults.
func onRealStores(t *testing.T, test func(t *testing.T, s realStore), rules ...problems.Rule) {
	for scheme, start := range map[string]func(*testing.T) string{
		"etcd": func(t *testing.T) string { return etcdtest.Start(t).Addr() },
		"zk":   func(t *testing.T) string { return zkserver.Start(t, 1).Addrs()[0] },
	} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			s := realStore{fixture: fixture{t: t}, scheme: scheme, addr: start(t)}
			s.link = s.newLink()
			act := func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
				client, err := s.dial(ctx, s.link.Addr(), by, quiet.TTL)
				return operate.New(client), err
			}
			s.client = s.processVia(s.link.Addr(), "lockctl@console", 0)
			s.c = must(New([]Backend{{Name: "prod", Client: s.client, Act: act}}, &Options{AllowChanges: true, Record: openHistory(t), Rules: rules}))
			s.c.stream.Timing.Frame, s.c.alerts.Interval, s.c.pages.PanelInterval = time.Millisecond, time.Millisecond, time.Millisecond
			s.url = serve(t, s.c)
			eventually(t, "the console should read the backend and the history", func() bool { return !s.c.alerts.Result().Incomplete })
			test(t, s)
		})
	}
}

// newLink returns a new proxy to the server.
func (s realStore) newLink() *faultlink.Link {
	link := must(faultlink.New(s.addr))
	s.t.Cleanup(link.Close)
	return link
}

// process returns a direct client for an owner that is written as "program@host".
func (s realStore) process(owner string) *recipes.Client {
	return s.processVia(s.addr, owner, quiet.TTL)
}

// processVia is like process, but connects to addr. A ttl of 0 selects the test's default.
func (s realStore) processVia(addr, owner string, ttl time.Duration) *recipes.Client {
	program, host, _ := strings.Cut(owner, "@")
	client, err := s.dial(s.t.Context(), addr, recipes.Owner{Program: program, Host: host, PID: 7, User: "appuser"}, quiet.DialTTL(s.t, "", ttl))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { client.Close() })
	return client
}

func (s realStore) dial(ctx context.Context, addr string, owner recipes.Owner, ttl time.Duration) (*recipes.Client, error) {
	url, client := s.scheme+"://"+addr, recipes.ClientOptions{Owner: owner}
	if s.scheme == "zk" {
		return zk.Dial(ctx, url, &zk.Options{TTL: ttl, Client: client})
	}
	return etcd.Dial(ctx, url, &etcd.Options{TTL: ttl, Client: client})
}
