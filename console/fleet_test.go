package console

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A testFleet is a console with history for two in-memory backends, "prod" and "staging".
type testFleet struct {
	fixture
	servers map[string]*memory.Server
}

const fleetPolicy = `
rules:
  - {groups: sre, may: all}
  - {groups: billing, clusters: prod, names: billing/, may: all}
  - {groups: auditors, may: see}`

// startFleet starts a console that allows all changes, or that enforces fleetPolicy.
func startFleet(t *testing.T, withAccess bool, rules ...problems.Rule) testFleet {
	f := testFleet{fixture{t: t}, map[string]*memory.Server{}}
	var backends []Backend
	for _, name := range []string{"prod", "staging"} {
		server := memory.NewServer()
		f.servers[name] = server
		backends = append(backends, Backend{Name: name, Client: openMemory(t, server, recipes.Owner{}), Act: actOnMemory(server)})
	}
	opts := &Options{Record: openHistory(t), AllowChanges: !withAccess, Rules: rules}
	if withAccess {
		opts.Access, opts.TrustedProxies = parsePolicy(fleetPolicy), loopback
	}
	f.c = must(New(backends, opts))
	f.c.stream.Timing.Frame, f.c.alerts.Interval, f.c.pages.PanelInterval = time.Millisecond, time.Millisecond, time.Millisecond
	f.url = serve(t, f.c)
	awaitLive(t, f.c)
	return f
}

// process returns a client of a backend for an owner that is written as "program@host".
func (f testFleet) process(backend, owner string) *recipes.Client {
	program, host, _ := strings.Cut(owner, "@")
	return openMemory(f.t, f.servers[backend], recipes.Owner{Program: program, Host: host, PID: 7, User: "appuser"})
}

func (f testFleet) hold(c *recipes.Client, name string) *recipes.Hold {
	return must(must(c.Mutex(name, nil)).Lock(f.t.Context()))
}

// wait makes a client wait for a lock until the test ends. ctx is the context of its enclosing hold, if any.
func (f testFleet) wait(ctx context.Context, c *recipes.Client, name string) {
	f.run(ctx, func(ctx context.Context) { _, _ = must(c.Mutex(name, nil)).Lock(ctx) }) // fails when the test ends
}

// run runs a function until the test ends.
func (f testFleet) run(ctx context.Context, do func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { do(ctx) })
	f.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

var screenReaderText = regexp.MustCompile(`<span class="(sr|unscripted|scripted)">[^<]*</span>|<time[^>]*>[^<]*</time>`)

// text returns the visible text of a page as a member of a group sees it, without times.
func (f testFleet) text(group, path string) string {
	f.t.Helper()
	response, page := fetch(f.t, http.MethodGet, f.url+path, userHeader("ann", group))
	require.Equal(f.t, http.StatusOK, response.code, page)
	return textOf(screenReaderText.ReplaceAllString(page, ""))
}

// await waits until a page contains all given texts, and returns its text.
func (f testFleet) await(group, path string, want ...string) (text string) {
	f.t.Helper()
	defer func() {
		if f.t.Failed() {
			f.t.Log(text)
		}
	}()
	for _, w := range want {
		eventually(f.t, path+" should contain "+w, func() bool { text = f.text(group, path); return strings.Contains(text, w) })
	}
	return text
}
