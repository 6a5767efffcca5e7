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

func begins(names ...string) (changes []problems.Change) {
	for _, name := range names {
		changes = append(changes, problems.Change{Problem: problem(name)})
	}
	return changes
}

// A request is what a receiver was sent.
type request struct {
	header http.Header
	body   string
}

// receive serves a receiver that answers as the test says, and passes on what it is sent.
func receive(t *testing.T, answer func(r request) int) (address string, got chan request) {
	got = make(chan request, 1000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		sent := request{r.Header, string(body)}
		w.WriteHeader(answer(sent))
		got <- sent
	}))
	t.Cleanup(server.Close)
	return server.URL, got
}

func takes(request) int { return http.StatusNoContent }

// start runs a sender that repeats soon.
func start(t *testing.T, o Options) *Sender {
	t.Helper()
	s, err := New(o)
	require.NoError(t, err)
	for _, r := range s.receivers {
		r.backoff.First, r.backoff.Last = time.Millisecond, 2*time.Millisecond
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { s.Run(ctx); close(done) }()
	t.Cleanup(func() { cancel(); <-done })
	return s
}

func next(t *testing.T, got chan request) request {
	t.Helper()
	select {
	case r := <-got:
		return r
	case <-testwait.Within(t).Done():
		t.Fatal("nothing was sent")
		return request{}
	}
}

// TestSender tells of a problem and its end to a receiver that does not take everything at once.
func TestSender(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	address, got := receive(t, func(request) int {
		if requests.Add(1)%3 != 0 {
			return http.StatusServiceUnavailable
		}
		return http.StatusOK
	})
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte("s3cret\r\n"), 0o600))
	s := start(t, Options{Webhooks: []problems.Webhook{{URL: address, SecretFile: secret}}, Console: "https://c.example/locks"})

	s.Tell(begins("jobs/a"))
	first := next(t, got)
	require.NoError(t, Verify(first.header, []byte(first.body), "s3cret"))
	require.ErrorIs(t, Verify(first.header, []byte(first.body+" "), "s3cret"), ErrSignature)
	require.ErrorIs(t, Verify(first.header, []byte(first.body), "other"), ErrSignature)
	var m Message
	require.NoError(t, json.Unmarshal([]byte(first.body), &m))
	require.Equal(t, []Notice{{
		Status: StatusBegun, Problem: problem("jobs/a"), Link: "https://c.example/locks/object?backend=etcd&kind=mutex&name=jobs%2Fa",
	}}, m.Problems)
	for range 2 {
		require.Equal(t, first.body, next(t, got).body, "it is sent until it is taken")
	}
	s.Tell([]problems.Change{{Problem: problem("jobs/a"), Over: begun.Add(time.Hour)}})
	for range 3 {
		m = Message{}
		require.NoError(t, json.Unmarshal([]byte(next(t, got).body), &m))
		require.Equal(t, StatusOver, m.Problems[0].Status)
		require.Equal(t, begun.Add(time.Hour), m.Problems[0].Over)
	}
	s.Tell(begins("last"))
	require.Contains(t, next(t, got).body, "last", "what was taken is not sent again")
}

// TestWithdrawnFiles checks that a receiver gets nothing while its url-file or secret-file is missing or empty, and gets
// what it has missed when the file is back.
func TestWithdrawnFiles(t *testing.T) {
	t.Parallel()
	for _, field := range []string{"url-file", "secret-file"} {
		for _, withdraw := range []func(string) error{os.Remove, func(name string) error { return os.Truncate(name, 0) }} {
			address, got := receive(t, takes)
			dir, warned := t.TempDir(), make(chan string, 100)
			write := func(name string) string {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(address), 0o600))
				return filepath.Join(dir, name)
			}
			s := start(t, Options{
				Webhooks: []problems.Webhook{{URLFile: write("url-file"), SecretFile: write("secret-file")}},
				Warn:     func(problem string) { warned <- problem },
			})
			require.NoError(t, withdraw(filepath.Join(dir, field)))
			s.Tell(begins("jobs/a"))
			select {
			case warning := <-warned:
				require.Contains(t, warning, field+" is missing or empty")
			case <-got:
				t.Fatalf("a request was sent without the %s", field)
			}
			write(field)
			require.Contains(t, next(t, got).body, "jobs/a")
		}
	}
}

// TestReceiversAlone has one that never answers, one that sends elsewhere and one that works.
func TestReceiversAlone(t *testing.T) {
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
	elsewhere, wrong := receive(t, takes)
	moved := httptest.NewServer(http.RedirectHandler(elsewhere, http.StatusTemporaryRedirect))
	t.Cleanup(moved.Close)
	works, got := receive(t, takes)
	said := make(chan string, 1000)
	s := start(t, Options{
		Webhooks: []problems.Webhook{{URL: slow.URL + "/secret"}, {URL: moved.URL + "/secret?key=secret"}, {URL: works, Names: []string{"b"}}},
		Warn:     func(problem string) { said <- problem },
	})
	s.Tell(begins("a"))
	testwait.Await(t, hanging, "the slow one")
	s.Tell(begins("b"))
	require.NotContains(t, next(t, got).body, `"a"`, "it wants b alone")
	require.Equal(t, "webhook "+moved.URL+": the receiver returned 307 Temporary Redirect (redirects are not followed); retrying", <-said)
	require.Empty(t, wrong)
}

func TestCauseOf(t *testing.T) {
	t.Parallel()
	reset := func(port int) error {
		return &net.OpError{Op: "read", Net: "tcp", Source: &net.TCPAddr{Port: port}, Err: os.NewSyscallError("read", syscall.ECONNRESET)}
	}
	require.NotEqual(t, reset(1).Error(), reset(2).Error())
	require.Equal(t, causeOf(reset(1)), causeOf(reset(2)))
	require.NotEqual(t, causeOf(&answer{status: 401}), causeOf(&answer{status: 503}))
}

// TestUnwanted has a receiver that refuses one problem for ever.
func TestUnwanted(t *testing.T) {
	t.Parallel()
	address, got := receive(t, func(r request) int {
		if strings.Contains(r.body, "poison") {
			return http.StatusBadRequest
		}
		return http.StatusOK
	})
	s := start(t, Options{Webhooks: []problems.Webhook{{URL: address}}})
	s.Tell(begins("a", "poison", "b"))
	for _, name := range []string{"a", "b"} {
		for !strings.Contains(next(t, got).body, `"name":"`+name+`"`) {
		}
	}
	s.Tell(begins("c"))
	for !strings.Contains(next(t, got).body, `"name":"c"`) {
	}
}

func TestQueueIsBounded(t *testing.T) {
	t.Parallel()
	q := newQueue(true)
	for i := range 2 * maxPending {
		q.add(begins(fmt.Sprint(i)))
	}
	batch, dropped := q.first(10)
	require.Len(t, batch, 10)
	require.Equal(t, maxPending, dropped)
	require.Len(t, q.places, maxPending)
	require.Len(t, q.going, maxPending)
	q.add([]problems.Change{{Problem: problem("0"), Over: begun}})
	require.Len(t, q.going, maxPending-1)
}

func TestRepeat(t *testing.T) {
	t.Parallel()
	for _, repeats := range []bool{true, false} {
		q := newQueue(repeats)
		q.add(begins("a", "b"))
		batch, _ := q.first(10)
		q.add([]problems.Change{{Problem: problem("b"), Over: begun}}) // meanwhile
		q.taken(batch)
		batch, _ = q.first(10)
		require.Len(t, batch, 1)
		require.Equal(t, "b", batch[0].Problem.Name)
		q.taken(batch)
		q.repeat()
		batch, _ = q.first(10)
		if repeats {
			require.Len(t, batch, 1)
			require.Equal(t, "a", batch[0].Problem.Name)
		} else {
			require.Empty(t, batch)
		}
		q.taken(batch)

		known := problem("a")
		known.Acknowledged = &problems.Acknowledgement{Reason: "why"}
		q.add([]problems.Change{{Problem: known}})
		q.repeat()
		batch, _ = q.first(10)
		require.Empty(t, batch, "somebody knows")
	}
}

func TestSlack(t *testing.T) {
	t.Parallel()
	notices := []Notice{newNotice(begins("a&<b>|c")[0], "https://c.example/")}
	body, err := encode(formSlack, notices, begun)
	require.NoError(t, err)
	var m slackMessage
	require.NoError(t, json.Unmarshal(body, &m))
	require.Equal(t, slackMessage{
		Text: "lock-held: a&amp;&lt;b&gt;|c: held by &lt;!channel&gt; &amp; co",
		Blocks: []slackBlock{{"section", slackText{"mrkdwn", ":warning: *warning* lock-held: " +
			"<https://c.example/object?backend=etcd&amp;kind=mutex&amp;name=a%26%3Cb%3E%7Cc|a&amp;&lt;b&gt;/c>\n" +
			"held by &lt;!channel&gt; &amp; co\nmutex on etcd", true}}},
	}, m)
	many := make([]Notice, 100)
	for i := range many {
		many[i] = newNotice(begins(strings.Repeat("<", 300+i))[0], "https://c.example/")
		many[i].Text = strings.Repeat("&", 800)
	}
	m = newSlackMessage(many)
	require.Len(t, m.Blocks, maxSlack+1)
	require.Equal(t, "and 90 more", m.Blocks[maxSlack].Text.Text)
	require.Less(t, len(m.Blocks[0].Text.Text), 3000)
}

func TestAlertmanager(t *testing.T) {
	t.Parallel()
	now := begun.Add(time.Hour)
	c := begins("jobs/a")[0]
	a := newAlert(newNotice(c, ""), now)
	require.Equal(t, begun, a.StartsAt)
	require.Equal(t, now.Add(expiry), a.EndsAt)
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
