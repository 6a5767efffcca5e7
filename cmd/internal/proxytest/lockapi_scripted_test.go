package proxytest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A response is what a scriptedAPI sends after a delay. The zero response is never sent.
type response struct {
	status            int
	contentType, body string
	delay             time.Duration
}

func (r response) after(delay time.Duration) response {
	r.delay = delay
	return r
}

func problem(status int, code, fields string) response {
	return response{status: status, contentType: "application/problem+json", body: fmt.Sprintf(`{"code": %q, "status": %d, "detail": "Detail."%s}`, code, status, fields)}
}

func success(body string) response {
	return response{status: 200, contentType: "application/json", body: body}
}

func granted(seconds int) response {
	return success(fmt.Sprintf(`{"name": "pay", "key": "k", "token": "7", "valid_for": %d}`, seconds))
}

var (
	silence     = response{}
	waiting     = problem(409, "waiting", "")
	pollRefused = problem(400, "invalid", `, "field": "poll"`)
	released    = success(`{"name": "pay", "released": true}`)
	noRoute     = response{status: 404, contentType: "text/plain", body: "no route"}

	// foreignResponses come from a proxy, or from a replica that does not serve the API.
	foreignResponses = []response{
		noRoute, problem(404, "not-found", ""), problem(410, "route-gone", ""), success(`{"ok": true}`), success("null"),
		{status: 410, contentType: "text/html", body: "<h1>Gone</h1>"},
		{status: 410, contentType: "application/problem+json", body: `{"code": "lost"}`},
		{status: 403, contentType: "application/problem+json", body: `["code"]`},
	}
)

// A script has the responses to each operation, in order. The last one repeats.
type script map[string][]response

// A scriptedAPI stands for the API and everything in front of it.
type scriptedAPI struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	script   script
	id       string
	requests []string // "poll", "wait" or "try" for acquire, "withdraw" for a release by ID, or else the operation
}

func startScriptedAPI(t *testing.T, s script) *scriptedAPI {
	api := &scriptedAPI{t: t, script: script{"renew": {granted(60)}, "release": {released}}}
	for operation, responses := range s {
		api.script[operation] = responses
	}
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	api.url = server.URL
	return api
}

func (a *scriptedAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		ID, Wait string
		Poll     bool
	}
	assert.NoError(a.t, json.NewDecoder(r.Body).Decode(&body))
	operation := path.Base(r.URL.Path)
	kind := operation
	switch {
	case body.Wait == "0.00s":
		kind = "try" + map[bool]string{true: " with poll"}[body.Poll]
	case body.Poll:
		kind = "poll"
	case body.Wait != "":
		kind = "wait"
	case body.ID != "":
		kind = "withdraw"
	}

	a.mu.Lock()
	if len(a.requests) == 0 {
		a.id = body.ID
	}
	assert.Contains(a.t, []string{"", a.id}, body.ID)
	a.requests = append(a.requests, kind)
	next := a.script[operation][0]
	if len(a.script[operation]) > 1 {
		a.script[operation] = a.script[operation][1:]
	}
	a.mu.Unlock()

	if next == silence {
		<-r.Context().Done()
		return
	}
	time.Sleep(next.delay)
	w.Header().Set("Content-Type", next.contentType)
	w.WriteHeader(next.status)
	fmt.Fprint(w, next.body)
}

func (a *scriptedAPI) log() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return strings.Join(a.requests, " ")
}

// A scriptedCase runs testdata/once.py or once.mjs with a TTL, a wait and a time to work. The results are regular expressions.
type scriptedCase struct {
	args             string
	script           script
	requests, output string
}

func runScripted(t *testing.T, cases map[string]scriptedCase) {
	tier.RealTime(t)
	t.Parallel()
	for name, test := range cases {
		for _, l := range languages {
			t.Run(name+"/"+l.name, func(t *testing.T) {
				t.Parallel()
				api := startScriptedAPI(t, test.script)
				output := newLockDeployment(t).run(fmt.Sprintf("%s once%s %s %s", l.program, l.extension, api.url, test.args))
				require.Regexp(t, "^"+test.output+"\n$", output)
				require.Regexp(t, "^"+test.requests+"$", api.log())
			})
		}
	}
}

// between returns first, then foreignResponses, and then last.
func between(first []response, last response) []response {
	return append(append(first, foreignResponses...), last)
}

func TestClientsWait(t *testing.T) {
	late := waiting.after(1200 * time.Millisecond)
	runScripted(t, map[string]scriptedCase{
		"without a wait":    {"60 0 0", script{"acquire": {problem(409, "held", "")}}, "try", `held \|\| Detail\.`},
		"through a proxy":   {"60 60 0", script{"acquire": between([]response{waiting}, granted(60))}, "(poll ){10}release", "done"},
		"at the wrong URL":  {"60 60 0", script{"acquire": {noRoute}}, "poll withdraw", `invalid .*/api/v1/acquire has status 404\. no route.*`},
		"without the API":   {"60 60 0", script{"acquire": {problem(404, "not-found", "")}}, "poll withdraw", `not-found .*`},
		"on an old server":  {"60 60 0", script{"acquire": {pollRefused, problem(503, "unavailable", ""), granted(60)}}, "poll wait poll release", "done"},
		"in a mixed fleet":  {"60 60 0", script{"acquire": {waiting, pollRefused, granted(60)}}, "poll poll poll release", "done"},
		"until evicted":     {"60 60 0", script{"acquire": {waiting, problem(410, "lost", `, "reason": "broken"`)}}, "poll poll", `lost broken\|\| .*`},
		"until the timeout": {"60 1 0", script{"acquire": {late, problem(409, "held", `, "waited": 30`)}}, "poll poll", `held \|\| Detail\.`},
		"longer than the server knows": {
			"60 1 0", script{"acquire": {late, problem(409, "held", `, "waited": 0.1`)}}, "poll poll", `held \|\| Detail\. \(waited \d+\.\ds in total\)`,
		},
	})
}

func TestClientsGiveUpAHoldOnlyWhenItIsLost(t *testing.T) {
	soon := granted(45) // of a TTL of 60 seconds, so that the renewals start after one second
	broken := problem(410, "lost", `, "reason": "broken", "by": "ann", "why": "stuck"`)
	runScripted(t, map[string]scriptedCase{
		"lost": {"60 0 50", script{"acquire": {soon}, "renew": {broken}}, "try renew release", `lost broken\|ann\|stuck .* was lost: Detail\.`},
		"other errors": {
			"10 0 50", script{"acquire": {granted(10)}, "renew": between([]response{problem(401, "denied", "")}, broken)},
			"try (renew ){10}release", "lost broken.*",
		},
		"deadline": {
			"3 0 50", script{"acquire": {granted(3)}, "renew": {noRoute}},
			"try (renew )+release", `lost \|\| .*not renewed in time\. The last renewal failed: .* status 404\. no route`,
		},
		"release": {"60 0 0", script{"acquire": {granted(60)}, "release": between(nil, released)}, "try( release){9}", "done"},
	})
}

func TestClientsRetryASilentRequestBeforeTheEntryLapses(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			api := startScriptedAPI(t, script{"acquire": {waiting, silence, silence, waiting, silence}})
			newLockDeployment(t).start(l.name, fmt.Sprintf("%s once%s %s 60 600 0", l.program, l.extension, api.url), func() error { return nil })
			testwait.Eventually(t, "the wait begins", func() bool { return api.log() != "" })
			began := time.Now()
			testwait.Eventually(t, "the second retry", func() bool { return strings.Count(api.log(), "poll") >= 4 })
			require.Less(t, time.Since(began), 10*time.Second, "the entry was renewed when the first poll began, up to 2 seconds earlier")
		})
	}
}

func TestPythonClientWithdrawsWhenInterrupted(t *testing.T) {
	t.Parallel()
	api := startScriptedAPI(t, script{"acquire": {waiting, silence}})
	client := newLockDeployment(t).start("python", "python3 once.py "+api.url+" 60 600 0", func() error { return nil })
	testwait.Eventually(t, "the wait continues", func() bool { return strings.HasPrefix(api.log(), "poll poll") })
	require.NoError(t, client.Process().Signal(os.Interrupt))
	testwait.Eventually(t, "the withdrawal", func() bool { return strings.HasSuffix(api.log(), "withdraw") })
}
