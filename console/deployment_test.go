package console

import (
	"cmp"
	"context"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A deployment is a namespace on a real etcd with a history database, and a console that can be restarted.
type deployment struct {
	fixture
	backend     string // its URL
	opts        Options
	clockOffset atomic.Int64              // offset of the console's clock, in nanoseconds
	stoppedAt   atomic.Pointer[time.Time] // if set, the console's clock stands still
	stop        func()
}

// newDeployment prepares a deployment. The console calls the backend "prod".
func newDeployment(t *testing.T, server *etcdtest.Server, namespace string, opts Options) *deployment {
	d := &deployment{fixture: fixture{t: t}, backend: "etcd://" + server.Addr() + "/" + namespace, opts: opts}
	d.opts.Record = openHistory(t)
	d.opts.Now = func() time.Time {
		return cmp.Or(d.stoppedAt.Load(), new(time.Now())).Add(time.Duration(d.clockOffset.Load()))
	}
	d.opts.TrustedProxies = loopback
	d.client = d.dial(appOn("web-1"))
	return d
}

func (d *deployment) dial(owner recipes.Owner) *recipes.Client {
	return dialEtcd(d.t, d.backend, &etcd.Options{Client: recipes.ClientOptions{Owner: owner, BreakGrace: time.Millisecond}})
}

func dialEtcd(t *testing.T, url string, opts *etcd.Options) *recipes.Client {
	o := *cmp.Or(opts, &etcd.Options{})
	o.TTL = quiet.DialTTL(t, url, o.TTL)
	client, err := etcd.Dial(t.Context(), url, &o)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// openHistory returns an empty history database.
func openHistory(t *testing.T) Recorder {
	history := must(recordurl.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "history.db"), nil))
	t.Cleanup(func() { require.NoError(t, history.Close()) })
	return history
}

// start runs a new console until stop is called.
func (d *deployment) start(adjust ...func(*Console)) {
	act := func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := etcd.Dial(ctx, d.backend, &etcd.Options{Client: recipes.ClientOptions{Owner: by}})
		return operate.New(client), err
	}
	c := must(New([]Backend{{Name: "prod", Former: "etcd old", Recorded: d.backend, Client: d.dial(recipes.Owner{}), Act: act}}, &d.opts))
	c.stream.Timing.Frame, c.alerts.Interval = time.Millisecond, time.Millisecond
	for _, f := range adjust {
		f(c)
	}
	d.c, d.url = c, listen(d.t, c)
	d.stop = runConsole(d.t, c)
	awaitLive(d.t, c)
}

// problems returns the problems that the console reports to a member of the group "sre".
func (d *deployment) problems() []problems.Problem {
	return getJSON[Problems](d.t, d.url+"/api/problems", userHeader("ann", "sre")).Problems
}

// background runs f until the returned function is called or the test ends.
func (d *deployment) background(f func(ctx context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = f(ctx) }) // fails once ctx is canceled
	stop = func() {
		cancel()
		running.Wait()
	}
	d.t.Cleanup(stop)
	return stop
}

func parsePolicy(text string) *access.Policy { return must(access.Read("access.yml", []byte(text))) }

// loopback makes the console trust the test as a proxy.
var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
