package compat_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// TestConsoleData kills the latest release's console, and replaces it with the working tree's.
func TestConsoleData(t *testing.T) {
	tier.RealTime(t) // a waiter leaves the queue after 12 seconds without a request
	released, current := buildCLIs(t)
	for _, s := range stores {
		if s.recipes == never {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			backend := s.backends(t)
			t.Run("Waiters", func(t *testing.T) { testWaiters(t, backend(t), released, current) })
			t.Run("Acknowledgement", func(t *testing.T) { testAcknowledgement(t, backend(t), released, current) })
		})
	}
}

func testWaiters(t *testing.T, backend, released, current string) {
	access := filepath.Join(t.TempDir(), "access.yml") // the holds and waits must remain the API token's own
	policy := fmt.Sprintf("rules: [{users: ci, may: lock}]\ntokens: [{name: ci, sha256: %x}]\n", sha256.Sum256([]byte(apiToken)))
	require.NoError(t, os.WriteFile(access, []byte(policy), 0o600))
	c := startConsole(t, released, backend, "--lock-api", "--access", access)
	holder := c.poll(t, "holder")
	require.Empty(t, holder.Code)
	require.Equal(t, "waiting", c.poll(t, "first").Code)
	require.Equal(t, "waiting", c.poll(t, "second").Code)
	c.Stop(t)

	c = startConsole(t, current, backend, "--lock-api", "--access", access)
	require.True(t, c.call(t, "release", `{"key": %q}`, holder.Key).Released)
	require.Equal(t, "waiting", c.poll(t, "second").Code, "the first waiter has kept its position")
	for _, id := range []string{"first", "second"} {
		next := c.poll(t, id)
		if next.Code == "waiting" { // the console saw the release only during the request; more retries could outlast a waiter ahead
			next = c.poll(t, id)
		}
		require.Empty(t, next.Code, id)
		require.Greater(t, must(strconv.ParseUint(next.Token, 10, 64)), must(strconv.ParseUint(holder.Token, 10, 64)))
		require.True(t, c.call(t, "release", `{"name": "pay", "id": %q}`, id).Released)
		holder = next
	}
}

func testAcknowledgement(t *testing.T, backend, released, current string) {
	output(t, cli(t, released, backend, "queue", "put", "emails", "hello"))
	require.Error(t, cli(t, released, backend, "queue", "take", "emails", "--max-attempts", "1", "--", "false").Run())
	c := startConsole(t, released, backend, "--allow-changes")
	form := url.Values{"id": {c.awaitProblem(t).ID}, "reason": {"known"}, "for": {"1h"}}
	c.request(t, http.MethodPost, "/acknowledge", form.Encode())
	acknowledged := c.awaitProblem(t).Acknowledged
	require.Equal(t, "known", acknowledged["reason"])
	c.Stop(t)

	client := dial(t, backend)
	for range 100 { // displaces the acknowledgement from the audit log, which is its other copy
		require.NoError(t, client.NoteAct(t.Context(), recipes.Act{Do: recipes.ActLift, Kind: recipes.KindBarrier, Name: "gate"}))
	}
	c = startConsole(t, current, backend)
	testwait.Eventually(t, "the acknowledgement to be restored", func() bool { return c.awaitProblem(t).Acknowledged != nil })
	require.Empty(t, differences("acknowledged", acknowledged, c.awaitProblem(t).Acknowledged))
}

// apiToken is sent with every request. A console without --access ignores it.
const apiToken = "s3cret"

// A console is a running "lockctl console". Stop kills it.
type console struct {
	*testserver.Server
	url string
}

func startConsole(t *testing.T, program, backend string, flags ...string) console {
	addr := must(freeport.Addr())
	return console{url: "http://" + addr, Server: testserver.Start(t, testserver.Spec{
		Name: "console", Stop: syscall.SIGKILL,
		Command: func() *exec.Cmd {
			return cli(t, program, backend, append([]string{"console", "--listen", addr}, flags...)...)
		},
		Ready: func() error {
			response, err := http.Head("http://" + addr + "/healthz")
			if err != nil {
				return err
			}
			return response.Body.Close()
		},
	})}
}

func (c console) request(t *testing.T, method, path, body string) []byte {
	t.Helper()
	request := must(http.NewRequestWithContext(testwait.Context(t), method, c.url+path, strings.NewReader(body)))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded") // the lock API ignores it
	request.Header.Set("Authorization", "Bearer "+apiToken)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return text
}

// A lockResponse is a result or an error of the lock API.
type lockResponse struct {
	Code, Key, Token string
	Released         bool
}

func (c console) call(t *testing.T, operation, format string, args ...any) (r lockResponse) {
	t.Helper()
	body := c.request(t, http.MethodPost, "/api/v1/"+operation, fmt.Sprintf(format, args...))
	require.NoError(t, json.Unmarshal(body, &r), "%s", body)
	return r
}

func (c console) poll(t *testing.T, id string) lockResponse {
	t.Helper()
	return c.call(t, "acquire", `{"name": "pay", "ttl": "10m", "id": %q, "wait": "10m", "poll": true}`, id)
}

type problem struct {
	ID           string
	Acknowledged map[string]any
}

// awaitProblem returns the console's only problem.
func (c console) awaitProblem(t *testing.T) problem {
	t.Helper()
	var list struct{ Problems []problem }
	testwait.Eventually(t, "the dead letter to be a problem", func() bool {
		body := c.request(t, http.MethodGet, "/api/problems", "")
		require.NoError(t, json.Unmarshal(body, &list), "%s", body)
		return len(list.Problems) == 1
	})
	return list.Problems[0]
}
