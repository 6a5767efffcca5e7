package proxytest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

const holdTTL = 2 * time.Second // as in testdata/worker.py

func TestClientsContendThroughFailingReplicas(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for _, s := range stores {
		t.Run(s.name, func(t *testing.T) { // one at a time, because short TTLs need a responsive machine
			for _, b := range balancers {
				t.Run(b.name, func(t *testing.T) {
					d := newLockDeployment(t)
					contend(t, d, b, s.use(d, "3s"))
				})
			}
		})
	}
}

func contend(t *testing.T, d *deployment, b balancer, restartStore func(testing.TB)) {
	first, firstAddr := d.startReplica()
	second, secondAddr := d.startReplica()
	faults := &lossyLink{random: rand.New(rand.NewPCG(1, 2))}
	api := b.start(d, faults.relay(t, firstAddr), faults.relay(t, secondAddr))
	var workers []*testserver.Server
	for _, l := range languages {
		workers = append(workers, d.start(l.name, fmt.Sprintf("%s worker%s %s >%s.log", l.program, l.extension, api, l.name), func() error { return nil }))
	}
	w := &goWorker{t: t, url: api, client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: d.roots()}}}}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { w.run(ctx) })
	logs := func() []string { return []string{d.read("python.log"), d.read("js.log"), w.output()} }

	restarts := slices.Repeat([]func(testing.TB){first.Restart, restartStore, second.Restart}, soak.Or(1, 10))
	for i := range len(restarts) + 1 {
		before, dropped := logs(), faults.dropped.Load()
		testwait.Eventually(t, "each client holds the lock again, despite lost responses", func() bool {
			now := logs()
			return faults.dropped.Load() > dropped && now[0] != before[0] && now[1] != before[1] && now[2] != before[2]
		})
		if i < len(restarts) {
			restarts[i](t)
		}
	}
	for _, worker := range workers {
		worker.Stop(t)
	}
	cancel()
	wg.Wait()
	uses := parseUses(t, strings.Join(logs(), ""))
	require.NoError(t, checkUses(uses))
	t.Logf("%d holds, %d restarts, %d dropped responses, %d reused holds", len(uses), len(restarts), faults.dropped.Load(), w.reused)

	faults.healed.Store(true)
	checkExpiry(t, d, w, first, second)
}

// checkExpiry checks that a hold outlives all replicas, but not its expiry. It uses another lock, for which no
// killed worker has a queue entry.
func checkExpiry(t *testing.T, d *deployment, w *goWorker, replicas ...*testserver.Server) {
	hold, deadline := w.acquire(testwait.Context(t), "last", "last")
	require.NotEmpty(t, hold.Key)
	for _, replica := range replicas {
		replica.Stop(t)
	}
	d.run("lockctl hold last --timeout 20s -- sh -c 'echo $LOCKCTL_TOKEN $(date +%s%3N) 0 >next.log'") // ten times the TTL
	next := parseUses(t, d.read("next.log"))[0]
	require.NoError(t, checkUses([]use{{token: must(strconv.ParseUint(hold.Token, 10, 64)), last: deadline.UnixMilli()}, next}))
	t.Logf("the next holder started %d ms after the deadline", next.first-deadline.UnixMilli())
}

// A use is a period in which a client considered its hold valid, in Unix milliseconds.
type use struct {
	token       uint64
	first, last int64
}

func parseUses(t *testing.T, text string) (uses []use) {
	for line := range strings.Lines(text) {
		var u use
		_, err := fmt.Sscan(line, &u.token, &u.first, &u.last)
		require.NoError(t, err, line)
		uses = append(uses, u)
	}
	return uses
}

// checkUses returns an error unless the uses follow each other, with increasing tokens.
func checkUses(uses []use) error {
	slices.SortFunc(uses, func(a, b use) int { return cmp.Compare(a.token, b.token) })
	for i := 1; i < len(uses); i++ {
		if uses[i].token == uses[i-1].token || uses[i].first < uses[i-1].last {
			return fmt.Errorf("%+v does not follow %+v", uses[i], uses[i-1])
		}
	}
	return nil
}

func TestCheckUsesFindsViolations(t *testing.T) {
	require.NoError(t, checkUses([]use{{2, 20, 30}, {1, 10, 20}}))
	for _, second := range []use{{2, 19, 30}, {1, 21, 30}, {2, 1, 2}} {
		require.Error(t, checkUses([]use{{1, 10, 20}, second}))
	}
}

// A lossyLink drops and delays some of the responses of replicas, after they have served the request.
type lossyLink struct {
	dropped atomic.Int64
	healed  atomic.Bool

	mu     sync.Mutex
	random *rand.Rand
}

func (l *lossyLink) relay(t *testing.T, addr string) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr})
	proxy.ErrorLog = log.New(t.Output(), "", 0)
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	proxy.ModifyResponse = func(r *http.Response) error {
		l.mu.Lock()
		dice := l.random.IntN(100)
		l.mu.Unlock()
		switch {
		case l.healed.Load():
		case dice < 15:
			l.dropped.Add(1)
			return errors.New("dropped")
		case dice < 18: // the hold expires on its way to the client
			return retry.Sleep(r.Request.Context(), 2*holdTTL)
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// A goWorker follows the documented rules for clients, except that it waits without polls. It abandons some holds, and claims
// them until their very deadline.
type goWorker struct {
	t      *testing.T
	url    string
	client *http.Client
	reused int

	mu  sync.Mutex
	log string // as from testdata/worker.py
}

type apiResponse struct {
	Key, Token, Code, Detail string
	ValidFor                 float64 `json:"valid_for"`
	Reused                   bool
}

func (w *goWorker) output() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log
}

func (w *goWorker) run(ctx context.Context) {
	for round := 0; ; round++ {
		hold, deadline := w.acquire(ctx, "pay", strconv.Itoa(round))
		if ctx.Err() != nil {
			return
		}
		first, last := time.Now(), deadline
		if round%5 != 2 {
			last = first
			w.post(ctx, "release", map[string]string{"key": hold.Key})
		}
		w.mu.Lock()
		if first.Before(deadline) {
			w.log += fmt.Sprintln(hold.Token, first.UnixMilli(), last.UnixMilli())
		}
		w.mu.Unlock()
	}
}

func (w *goWorker) acquire(ctx context.Context, name, id string) (hold apiResponse, deadline time.Time) {
	for backoff := (retry.Backoff{}); ctx.Err() == nil; backoff.Wait(ctx) {
		sent := time.Now()
		hold = w.post(ctx, "acquire", map[string]string{"name": name, "ttl": holdTTL.String(), "wait": "30s", "id": id})
		if deadline = sent.Add(time.Duration(hold.ValidFor * float64(time.Second))); time.Now().Before(deadline) {
			break
		}
	}
	if hold.Reused {
		w.reused++
	}
	return hold, deadline
}

// post returns the zero value if the API did not respond.
func (w *goWorker) post(ctx context.Context, operation string, fields map[string]string) (result apiResponse) {
	request := must(http.NewRequestWithContext(ctx, http.MethodPost, w.url+"/api/v1/"+operation, bytes.NewReader(must(json.Marshal(fields)))))
	request.Header.Set("Authorization", "Bearer "+apiToken)
	if response, err := w.client.Do(request); err == nil {
		defer response.Body.Close()
		_ = json.NewDecoder(response.Body).Decode(&result) // nginx responds with HTML
	}
	assert.Contains(w.t, []string{"", "held", "unavailable"}, result.Code, result.Detail)
	return result
}
