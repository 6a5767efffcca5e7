package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A deployment is a namespace on a real etcd with a history database, and a console that can be restarted.
type deployment struct {
	stage
	backend string // its URL
	opts    Options
	ahead   atomic.Int64 // of the console's clock
	stop    func()
}

// deploy prepares a deployment. The console calls the backend "prod".
func deploy(t *testing.T, server *etcdtest.Server, namespace string, opts Options) *deployment {
	d := &deployment{stage: stage{t: t}, backend: "etcd://" + server.Addr() + "/" + namespace, opts: opts}
	history, err := recordurl.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "history.db"), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, history.Close()) })
	d.opts.Record = history
	d.opts.Now = func() time.Time { return time.Now().Add(time.Duration(d.ahead.Load())) }
	d.opts.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	d.client = d.dial(app("web-1"))
	return d
}

func (d *deployment) dial(owner recipes.Owner) *recipes.Client {
	client, err := etcd.Dial(d.t.Context(), d.backend, &etcd.Options{Client: recipes.ClientOptions{Owner: owner, BreakGrace: time.Millisecond}})
	require.NoError(d.t, err)
	d.t.Cleanup(func() { client.Close() })
	return client
}

// start runs a new console until stop is called.
func (d *deployment) start(adjust ...func(*Console)) {
	act := func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := etcd.Dial(ctx, d.backend, &etcd.Options{Client: recipes.ClientOptions{Owner: by}})
		return operate.New(client), err
	}
	c, err := New([]Backend{{Name: "prod", Former: "etcd old", Recorded: d.backend, Client: d.dial(recipes.Owner{}), Act: act}}, &d.opts)
	require.NoError(d.t, err)
	c.stream.Timing.Frame, c.alerts.Interval = time.Millisecond, time.Millisecond
	for _, f := range adjust {
		f(c)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- c.Run(ctx) }()
	d.c, d.url = c, listen(d.t, c)
	d.stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(d.t, <-ran)
	})
	d.t.Cleanup(d.stop)
	awaitLive(d.t, c)
}

// problems are those that the console reports to a member of the group "sre".
func (d *deployment) problems() []problems.Problem {
	var answer Problems
	_, text := fetch(d.t, http.MethodGet, d.url+"/api/problems", as("ann", "sre"))
	require.NoError(d.t, json.Unmarshal([]byte(text), &answer), text)
	return answer.Problems
}

// must returns the result of a call that prepares a test.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// background runs f until the returned function is called or the test ends.
func (d *deployment) background(f func(ctx context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = f(ctx) }) // it is canceled
	stop = func() {
		cancel()
		running.Wait()
	}
	d.t.Cleanup(stop)
	return stop
}

func policyOf(text string) *access.Policy { return must(access.Read("access.yml", []byte(text))) }
