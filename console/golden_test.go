package console_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/recordlist"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

var updateGolden = flag.Bool("update", false, "rewrite the files in testdata/golden")

// TestGolden compares the console's responses and stream messages for a fixed fixture with testdata/golden.
func TestGolden(t *testing.T) {
	policy := &access.Policy{Rules: []access.Rule{{Users: []string{"ann"}, Names: []string{"job", "mail", "config"}, May: []access.Verb{access.Break, access.Ask}}}}
	for name, opts := range map[string]console.Options{
		"read-only":  {},
		"changes":    {AllowChanges: true, Record: goldenHistory(), Version: "v1"},
		"restricted": {Access: policy, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, file := transcribe(t, opts), "testdata/golden/"+name+".txt"
				if *updateGolden {
					require.NoError(t, os.WriteFile(file, []byte(got), 0o644))
				}
				want, err := os.ReadFile(file)
				require.NoError(t, err)
				wanted, sections := strings.Split(string(want), "\n=== "), strings.Split(got, "\n=== ")
				for i := range min(len(wanted), len(sections)) {
					if wanted[i] != sections[i] {
						require.NoError(t, os.WriteFile(os.TempDir()+"/golden-"+name+".txt", []byte(got), 0o644))
						t.Fatalf("%s differs; diff %s %s/golden-%s.txt", strings.SplitN(wanted[i], "\n", 2)[0], file, os.TempDir(), name)
					}
				}
				require.Len(t, sections, len(wanted))
			})
		})
	}
}

// fixedStore reports the same entries and events to every watch.
type fixedStore struct {
	driver.Store
	mu      sync.Mutex
	events  []driver.Event
	changed chan struct{}
}

func (s *fixedStore) Engine() string { return "etcd" }
func (s *fixedStore) Close() error   { return nil }

func (s *fixedStore) send(events ...driver.Event) {
	s.mu.Lock()
	s.events = append(s.events, events...)
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
}

func (s *fixedStore) List(_ context.Context, scope driver.Scope) (entries []driver.Entry, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ev := range s.events {
		if ev.Type == driver.Put && scope.Has(ev.Entry.Queue) {
			entries = append(entries, ev.Entry)
		}
	}
	return entries, nil
}

func (s *fixedStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	for sent := 0; ; {
		s.mu.Lock()
		events, changed := s.events[sent:], s.changed
		s.mu.Unlock()
		for _, ev := range events {
			if sent++; ev.Entry.ID == "" || scope.Has(ev.Entry.Queue) {
				sink(ev)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

const goldenOwner = `"program":"app","host":"web-1","pid":7,"user":"bob","label":"<deploy>"`

func goldenEntry(space, name string, revision uint64, fields string) driver.Event {
	return driver.Event{Type: driver.Put, Entry: driver.Entry{
		Queue: driver.Queue{Space: space, Name: strings.ReplaceAll(name, "|", driver.PartSeparator)},
		ID:    fmt.Sprint("e", revision), Revision: revision, Version: revision, Session: fmt.Sprint("s", revision), Value: []byte("{" + fields + "}"),
	}}
}

func goldenMember(space, name string, revision uint64, kind, fields string) driver.Event {
	return goldenEntry(space, name, revision, `"kind":"`+kind+`","since":"1999-12-31T21:00:00Z",`+goldenOwner+fields)
}

func goldenValue(space, name string, revision uint64, value string) driver.Event {
	return goldenEntry(space, name, revision, `"id":"x","by":{`+goldenOwner+`},"at":"1999-12-31T20:00:00Z","value":`+value)
}

func goldenObjects() []driver.Event {
	return []driver.Event{
		{Type: driver.Reset},
		goldenValue(driver.SpaceLimit, "pool", 9, "5"),
		goldenMember(driver.SpaceLock, "pool", 10, "semaphore", `,"permits":2,"limit":5`),
		goldenMember(driver.SpaceLock, "main", 11, "election", `,"published":{"priority":3,"lead":{"term":"45056","value":"a:80","since":"1999-12-31T22:00:00Z"}}`),
		goldenMember(driver.SpaceLock, "main", 12, "election", `,"published":{"priority":7}`),
		goldenMember(driver.SpaceLock, "job", 13, "mutex", ""),
		goldenMember(driver.SpaceLock, "job", 14, "mutex", ""),
		goldenMember(driver.SpaceGroup, "web", 15, "group", `,"published":{"addr":"secret"}`),
		goldenMember(driver.SpacePartition, "ingest", 16, "group", `,"published":{"member":"one","shards":3}`),
		goldenMember(driver.SpaceShard, "ingest|0", 17, "shard", `,"published":{"member":"one","shards":3}`),
		goldenMember(driver.SpaceLock, "nightly", 18, "job", ""),
		goldenValue(driver.SpaceJob, "nightly", 19, `{"schedule":"CRON_TZ=UTC 0 3 * * *","settled":"1999-12-31T03:00:00Z",`+
			`"last":{"tick":"1999-12-31T03:00:00Z","attempt":1,"token":"7","outcome":"failed","error":"secret"}}`),
		goldenValue(driver.SpaceItem, "mail|ready", 20, `"secret","priority":4`),
		goldenValue(driver.SpaceItem, "mail|delayed", 21, `"secret","due":"2000-01-02T00:00:00Z"`),
		goldenValue(driver.SpaceItem, "mail|taken", 22, `"secret","attempts":2`),
		goldenValue(driver.SpaceItem, "mail|dead", 23, `"secret","dead":"too many attempts"`),
		goldenMember(driver.SpaceClaim, "mail|taken", 24, "queue", ""),
		goldenMember(driver.SpaceTurn, "mail", 25, "queue", ""),
		goldenValue(driver.SpaceRegister, "config", 30, `{"hosts":["secret"]}`),
		goldenValue(driver.SpaceCounter, "builds", 31, "42"),
		goldenValue(driver.SpaceLatch, "ready", 32, `{"id":"x","total":5,"left":3}`),
		goldenValue(driver.SpaceBarrier, "frozen", 33, "{}"),
		goldenValue(driver.SpaceRound, "phase", 34, `{"count":2,"number":7,"members":["e35"]}`),
		goldenMember(driver.SpaceDoubleBarrier, "phase", 35, "double-barrier", ""),
		goldenValue(driver.SpaceResult, "pay", 37, `[{"key":"order/1","value":"secret"}]`),
		goldenValue(driver.SpaceRate, "api", 40, `{"rate":{"tokens":100,"per":1000000000},"burst":50,"policy":"bucket","mode":"leased",`+
			`"period":1000000000,"born":"x","t":5,"level":20,"admitted":500,"denied":20}`),
		{Type: driver.Synced},
	}
}

type fixedHistory struct{ recordlist.List }

func (*fixedHistory) Follow(ctx context.Context, _ string, _ record.Follower) error {
	<-ctx.Done()
	return ctx.Err()
}

func goldenHistory() *fixedHistory {
	h, at := &fixedHistory{}, time.Date(1999, 12, 31, 23, 30, 0, 0, time.UTC)
	h.AllHolds = []record.Hold{{Backend: "prod", HoldRecord: recipes.HoldRecord{
		Kind: "mutex", Name: "job", ID: "old", Token: 4096, Owner: recipes.Owner{User: "bob"}, Since: at,
		Granted: recipes.Moment{At: at.Add(time.Second)}, Ended: recipes.Moment{At: at.Add(time.Minute)}, End: recipes.EndReleased,
	}}}
	h.AuditEntries = []record.Act{{Backend: "prod", Act: recipes.Act{Do: recipes.ActBreak, Kind: "mutex", Name: "job", Reason: "stuck", At: at}}}
	return h
}

// transcript records what a console sends.
type transcript struct {
	t       *testing.T
	console *console.Console
	text    strings.Builder
	streams []func()
}

// volatile matches what differs between runs or builds, or depends on how changes are batched.
var volatile = regexp.MustCompile(`(?m)((?:epoch|revision|assets|nonce)(?:="|":"?|-))[\w+/=-]+|(/assets/[a-z]+)[\w.-]*|^(?:# \w+ )?(?:go|process)_.*\n`)

// hiddenInputs matches a form's hidden fields, whose order is unspecified.
var hiddenInputs = regexp.MustCompile(`(<input type="hidden"[^>]*>)+`)

func (tr *transcript) add(title, body string) {
	body = hiddenInputs.ReplaceAllStringFunc(body, func(inputs string) string {
		return strings.Join(slices.Sorted(strings.SplitAfterSeq(inputs, ">")), "")
	})
	body = strings.NewReplacer("><div", ">\n<div", "><section", ">\n<section", "><tr", ">\n<tr", "><p", ">\n<p").Replace(body)
	tr.text.WriteString(volatile.ReplaceAllString("\n=== "+title+"\n"+body, "$1$2"))
}

func (tr *transcript) request(method, path, form string) string {
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(form))
	r.RemoteAddr = "127.0.0.1:1"
	r.Header = http.Header{"X-Forwarded-User": {"ann"}, "Content-Type": {"application/x-www-form-urlencoded"}}
	w := httptest.NewRecorder()
	tr.console.ServeHTTP(w, r)
	body := w.Body.String()
	if start := strings.Index(body, "<main"); start > 0 && path != "/" {
		body = body[start:]
	}
	h := w.Header()
	tr.add(fmt.Sprint(method, " ", path, " ", form), fmt.Sprintln(w.Code, h.Get("Content-Type"), h.Get("Cache-Control"), h.Get("Location"))+body)
	return body
}

// pipeListener accepts one in-memory connection.
type pipeListener struct {
	net.Listener
	conn net.Conn
}

func (l *pipeListener) Close() error { return nil }

func (l *pipeListener) Accept() (conn net.Conn, _ error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, io.EOF
	}
	return conn, nil
}

func (tr *transcript) subscribe(query string) {
	client, server := net.Pipe()
	_ = http.Serve(&pipeListener{conn: server}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = "127.0.0.1:1"
		tr.console.ServeHTTP(w, r)
	}))
	dialer := websocket.Dialer{NetDial: func(string, string) (net.Conn, error) { return client, nil }}
	conn, response, err := dialer.Dial("ws://localhost/socket?"+query, http.Header{"X-Forwarded-User": {"ann"}})
	require.NoError(tr.t, err)
	response.Body.Close()
	tr.t.Cleanup(func() { _ = conn.Close() })
	messages := make(chan string, 1000)
	go func() {
		for _, m, err := conn.ReadMessage(); err == nil; _, m, err = conn.ReadMessage() {
			messages <- string(m)
		}
	}()
	// How changes are batched depends on scheduling, so record the state that the messages produce.
	pieces, piece := map[string]string{}, regexp.MustCompile(`\{"(?:key|id)":("(?:[^"\\]|\\.)*")(?:,"html":"(?:[^"\\]|\\.)*")?\},?`)
	tr.streams = append(tr.streams, func() {
		var lines []string
		before := fmt.Sprint(pieces)
		for len(messages) > 0 {
			m := <-messages
			for _, p := range piece.FindAllStringSubmatch(m, -1) {
				pieces[p[1]] = strings.TrimSuffix(p[0], ",")
			}
			if !strings.Contains(m, `"type":"beat"`) && !strings.Contains(m, `"type":"changes"`) && (before == "map[]" || strings.Contains(m, `"keys"`)) {
				lines = append(lines, piece.ReplaceAllString(m, ""))
			}
		}
		var changed []string
		for _, p := range pieces {
			if !strings.Contains(before, p) {
				changed = append(changed, p)
			}
		}
		slices.Sort(changed)
		tr.add("stream "+query, strings.Join(append(lines, changed...), "\n"))
	})
}

// settle lets time pass, and records the streams and the main responses.
func (tr *transcript) settle(d time.Duration, paths ...string) {
	time.Sleep(d + 7*time.Millisecond)
	synctest.Wait()
	for _, flush := range tr.streams {
		flush()
	}
	for _, path := range append(paths, "/problems", "/object?backend=prod&name=job", "/api/problems", "/healthz", "/readyz", "/metrics") {
		tr.request("GET", path, "")
	}
}

func transcribe(t *testing.T, opts console.Options) string {
	store, server := &fixedStore{changed: make(chan struct{})}, memory.NewServer()
	client, err := recipes.NewClient(store, nil)
	require.NoError(t, err)
	defer client.Close()
	var notified []string
	opts.OnProblem = func(changes []problems.Change) {
		for _, c := range changes {
			notified = append(notified, fmt.Sprintln(c.Problem.ID, c.Problem.Text))
		}
	}
	c, err := console.New([]console.Backend{{Name: "prod", Client: client, Act: func(_ context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: by}})
		return operate.New(client), err
	}}}, &opts)
	require.NoError(t, err)
	go func() { _ = c.Run(t.Context()) }()
	tr := &transcript{t: t, console: c}
	time.Sleep(4321 * time.Millisecond)
	store.send(goldenObjects()...)
	time.Sleep(10*time.Minute + 333*time.Millisecond)
	for _, query := range []string{"view=list", "view=problems", "view=rows&count=20", "view=object&backend=prod&name=job", "view=object&backend=prod&kind=queue&name=mail"} {
		tr.subscribe(query)
	}
	tr.settle(time.Second, "/", "/?q=ma&sort=name", "/api/objects", "/api/locks", "/api/history", "/api/stats", "/missing", "/lock?backend=x&name=job",
		"/history?backend=prod&kind=lock&name=job", "/item?backend=prod&name=mail&id=dead", "/acknowledge?id=none")
	tr.crawl()
	released := goldenMember(driver.SpaceLock, "job", 13, "mutex", "")
	released.Type = driver.Delete
	store.send(released)
	tr.settle(20 * time.Second)
	released.Entry.ID = "e14"
	store.send(released)
	tr.settle(20*time.Second, "/api/locks")
	store.send(driver.Event{Type: driver.Lost, Err: errors.New("connection refused")})
	tr.settle(3*time.Minute, "/")
	slices.Sort(notified)
	tr.add("notifications", strings.Join(notified, ""))
	return tr.text.String()
}

// crawl records the page of each object, and the form and result of each action on it.
func (tr *transcript) crawl() {
	for _, object := range strings.Fields("mutex:job mutex:free semaphore:pool election:main group:web partition:ingest job:nightly queue:mail register:config " +
		"counter:builds latch:ready barrier:frozen barrier:unset " + string(recipes.KindDoubleBarrier) + ":phase once:pay limiter:api") {
		kind, name, _ := strings.Cut(object, ":")
		query := url.Values{"backend": {"prod"}, "kind": {kind}, "name": {name}}.Encode()
		tr.request("GET", "/object?"+query, "")
		for _, do := range strings.Fields("ask permits requeue delete pause resume limit lift set value break remove") {
			length := tr.text.Len()
			if strings.Contains(tr.request("GET", "/act?do="+do+"&"+query, ""), "<form") {
				tr.request("POST", "/api/act?"+query, "do="+do)
				tr.request("POST", "/api/act?"+query, "reason=why&do="+do)
				tr.request("POST", "/act?"+query, "reason=why&permits=3&rate=5/s&for=1h&version=0&value=1&typed="+name+"&do="+do)
				tr.request("GET", "/object?"+query+"&count=2&done="+do, "")
			} else {
				text := tr.text.String()
				tr.text.Reset()
				tr.text.WriteString(text[:length] + strings.Join(strings.SplitN(text[length:], "\n", 4)[:3], "\n"))
			}
		}
	}
}
