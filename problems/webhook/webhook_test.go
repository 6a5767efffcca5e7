package webhook

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var begun = time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)

func problem(name string) problems.Problem {
	return problems.Problem{
		ID: "id-" + name, Rule: "lock-held", Severity: problems.Warning, Backend: "etcd", Kind: "mutex", Name: name,
		Since: begun.Add(-time.Hour), Begun: begun, Text: "held by <!channel> & co",
	}
}

func started(names ...string) (changes []problems.Change) {
	for _, name := range names {
		changes = append(changes, problems.Change{Problem: problem(name)})
	}
	return changes
}

// A request is a request that a test receiver got.
type request struct {
	header http.Header
	body   string
}

// startReceiver starts a server that responds with the status from respond, and sends each request to got.
func startReceiver(t *testing.T, respond func(r request) int) (address string, got chan request) {
	got = make(chan request, 1000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		sent := request{r.Header, string(body)}
		w.WriteHeader(respond(sent))
		got <- sent
	}))
	t.Cleanup(server.Close)
	return server.URL, got
}

func accept(request) int { return http.StatusNoContent }

// startSender runs a sender with a short retry delay.
func startSender(t *testing.T, o Options) *Sender {
	t.Helper()
	s, err := New(o)
	require.NoError(t, err)
	for _, r := range s.receivers {
		r.backoff.Initial, r.backoff.Max = time.Millisecond, 2*time.Millisecond
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { s.Run(ctx); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	return s
}

func nextRequest(t *testing.T, got chan request) request {
	t.Helper()
	select {
	case r := <-got:
		return r
	case <-testwait.Context(t).Done():
		t.Fatal("nothing was sent")
		return request{}
	}
}

// TestSenderRetriesUntilAccepted sends a problem and its resolution to a receiver that accepts only every third
// request.
func TestSenderRetriesUntilAccepted(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	address, got := startReceiver(t, func(request) int {
		if requests.Add(1)%3 != 0 {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("s3cret\r\n"), 0o600))
	s := startSender(t, Options{Webhooks: []problems.Webhook{{URL: address, SecretFile: secret}}, Console: "https://c.example/locks"})

	s.Tell(started("jobs/a"))
	first := nextRequest(t, got)
	require.NoError(t, Verify(first.header, []byte(first.body), "s3cret"))
	require.ErrorIs(t, Verify(first.header, []byte(first.body+" "), "s3cret"), ErrSignature)
	require.ErrorIs(t, Verify(first.header, []byte(first.body), "other"), ErrSignature)
	var m Message
	require.NoError(t, json.Unmarshal([]byte(first.body), &m))
	require.Equal(t, []Notice{{
		Status: StatusBegun, Problem: problem("jobs/a"), Link: "https://c.example/locks/object?backend=etcd&kind=mutex&name=jobs%2Fa",
	}}, m.Problems)
	for range 2 {
		require.Equal(t, first.body, nextRequest(t, got).body, "the request is retried until it is accepted")
	}
	s.Tell([]problems.Change{{Problem: problem("jobs/a"), Over: begun.Add(time.Hour)}})
	for range 3 {
		m = Message{}
		require.NoError(t, json.Unmarshal([]byte(nextRequest(t, got).body), &m))
		require.Equal(t, StatusOver, m.Problems[0].Status)
		require.Equal(t, begun.Add(time.Hour), m.Problems[0].Over)
	}
	s.Tell(started("last"))
	require.Contains(t, nextRequest(t, got).body, "last", "accepted notifications are not resent")
}

// TestWithdrawnFiles checks that a receiver gets nothing while its url-file or secret-file is missing or empty, and
// gets the missed notifications once the file is restored.
func TestWithdrawnFiles(t *testing.T) {
	t.Parallel()
	for _, field := range []string{"url-file", "secret-file"} {
		for _, withdraw := range []func(string) error{os.Remove, func(name string) error { return os.Truncate(name, 0) }} {
			address, got := startReceiver(t, accept)
			dir, warned := t.TempDir(), make(chan string, 100)
			write := func(name string) string {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(address), 0o600))
				return filepath.Join(dir, name)
			}
			s := startSender(t, Options{
				Webhooks: []problems.Webhook{{URLFile: write("url-file"), SecretFile: write("secret-file")}},
				Warn:     func(problem string) { warned <- problem },
			})
			require.NoError(t, withdraw(filepath.Join(dir, field)))
			s.Tell(started("jobs/a"))
			select {
			case warning := <-warned:
				require.Contains(t, warning, field+" is missing or empty")
			case <-got:
				t.Fatalf("a request was sent without the %s", field)
			}
			write(field)
			require.Contains(t, nextRequest(t, got).body, "jobs/a")
		}
	}
}

// TestReceiversAreIndependent uses one receiver that hangs, one that redirects and one that works.
func TestReceiversAreIndependent(t *testing.T) {
	t.Parallel()
	hanging, release := make(chan struct{}), make(chan struct{})
	var once atomic.Bool
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if !once.Swap(true) {
			close(hanging)
		}
		<-release
	}))
	t.Cleanup(slow.Close)
	t.Cleanup(func() { close(release) })
	elsewhere, wrong := startReceiver(t, accept)
	moved := httptest.NewServer(http.RedirectHandler(elsewhere, http.StatusTemporaryRedirect))
	t.Cleanup(moved.Close)
	works, got := startReceiver(t, accept)
	warnings := make(chan string, 1000)
	s := startSender(t, Options{
		Webhooks: []problems.Webhook{{URL: slow.URL + "/secret"}, {URL: moved.URL + "/secret?key=secret"}, {URL: works, Names: []string{"b"}}},
		Warn:     func(problem string) { warnings <- problem },
	})
	s.Tell(started("a"))
	testwait.Await(t, hanging, "a request to the slow receiver")
	s.Tell(started("b"))
	require.NotContains(t, nextRequest(t, got).body, `"a"`, "the webhook matches only b")
	require.Equal(t, "webhook 2 ("+moved.URL+"): the receiver returned 307 Temporary Redirect (redirects are not followed); retrying", <-warnings)
	require.Empty(t, wrong)
}

func TestCauseOfIgnoresPorts(t *testing.T) {
	t.Parallel()
	reset := func(port int) error {
		return &net.OpError{Op: "read", Net: "tcp", Source: &net.TCPAddr{Port: port}, Err: os.NewSyscallError("read", syscall.ECONNRESET)}
	}
	require.NotEqual(t, reset(1).Error(), reset(2).Error())
	require.Equal(t, causeOf(reset(1)), causeOf(reset(2)))
	require.NotEqual(t, causeOf(&statusError{status: 401}), causeOf(&statusError{status: 503}))
}

func TestRejectedProblemDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	address, got := startReceiver(t, func(r request) int {
		if strings.Contains(r.body, "poison") {
			return http.StatusBadRequest
		}
		return http.StatusOK
	})
	s := startSender(t, Options{Webhooks: []problems.Webhook{{URL: address}}})
	s.Tell(started("a", "poison", "b"))
	for _, name := range []string{"a", "b"} {
		for !strings.Contains(nextRequest(t, got).body, `"name":"`+name+`"`) {
		}
	}
	s.Tell(started("c"))
	for !strings.Contains(nextRequest(t, got).body, `"name":"c"`) {
	}
}

func TestQueueIsBounded(t *testing.T) {
	t.Parallel()
	q := newQueue(formatAlertmanager)
	for i := range 2 * maxPending {
		q.add(started(fmt.Sprint(i)))
	}
	require.Len(t, due(q, 10), 10)
	require.EqualValues(t, maxPending, q.dropped)
	require.Len(t, q.byID, maxPending)
	require.Len(t, q.active, maxPending)
	q.add([]problems.Change{{Problem: problem("0"), Over: begun}})
	require.Len(t, q.active, maxPending-1)
}

func TestQueueResendsOnlyActiveProblems(t *testing.T) {
	t.Parallel()
	for _, resend := range []bool{true, false} {
		q := newQueue(map[bool]string{false: formatJSON, true: formatAlertmanager}[resend])
		q.add(started("a", "b"))
		batch := due(q, 10)
		q.add([]problems.Change{{Problem: problem("b"), Over: begun}}) // while the batch is in flight
		q.ack(batch)
		batch = due(q, 10)
		require.Len(t, batch, 1)
		require.Equal(t, "b", batch[0].Problem.Name)
		q.ack(batch)
		q.requeueActive()
		batch = due(q, 10)
		if resend {
			require.Len(t, batch, 1)
			require.Equal(t, "a", batch[0].Problem.Name)
		} else {
			require.Empty(t, batch)
		}
		q.ack(batch)

		acknowledged := problem("a")
		acknowledged.Acknowledged = &problems.Acknowledgement{Reason: "why"}
		q.add([]problems.Change{{Problem: acknowledged}})
		q.requeueActive()
		batch = due(q, 10)
		require.Empty(t, batch, "an acknowledged problem is not resent")
	}
}

func TestAlertKeepsLabelsWhenResolved(t *testing.T) {
	t.Parallel()
	now := begun.Add(time.Hour)
	c := started("jobs/a")[0]
	a := newAlert(newNotice(c, ""), now)
	require.Equal(t, begun, a.StartsAt)
	require.Equal(t, now.Add(alertTTL), a.EndsAt)
	c.Over = begun.Add(time.Minute)
	over := newAlert(newNotice(c, ""), now)
	require.Equal(t, c.Over, over.EndsAt)
	require.Equal(t, a.Labels, over.Labels)
	require.Equal(t, "LockctlProblem", a.Labels["alertname"])
	require.Equal(t, "jobs/a: held by <!channel> & co", a.Annotations["summary"])
}

func TestNewErrors(t *testing.T) {
	t.Parallel()
	empty := filepath.Join(t.TempDir(), "empty")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	for _, w := range []problems.Webhook{
		{URL: "hooks.example/secret"}, {URL: "ftp://h/secret"}, {URL: "http:///secret"}, {URL: "http://h\x00/secret"},
		{URLFile: "none"}, {URLFile: empty}, {URL: "http://h/", SecretFile: "none"}, {URL: "http://h/", SecretFile: empty},
	} {
		_, err := New(Options{Webhooks: []problems.Webhook{w}})
		require.ErrorContains(t, err, "webhook: ", "%v", w)
		require.NotContains(t, err.Error(), "/secret")
	}
}

func TestOnlyWebhooksWithShowErrorsGetErrors(t *testing.T) {
	t.Parallel()
	plain, redacted := startReceiver(t, accept)
	trusted, complete := startReceiver(t, accept)
	config, err := problems.Read("rules.yml", fmt.Appendf(nil, "webhooks: [{url: %q}, {url: %q, show-errors: true}]", plain, trusted))
	require.NoError(t, err)
	startSender(t, Options{Webhooks: config.Webhooks, WithErrors: func(p problems.Problem) problems.Problem {
		p.Text += ": hunter2"
		return p
	}}).Tell(started("jobs/a"))
	require.NotContains(t, nextRequest(t, redacted).body, "hunter2")
	require.Contains(t, nextRequest(t, complete).body, "hunter2")
}
