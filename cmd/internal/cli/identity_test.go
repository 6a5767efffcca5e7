package cli

import (
	"database/sql"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// outputOn runs a command that must succeed, and returns its standard output.
func outputOn(t *testing.T, backend string, args ...string) string {
	t.Helper()
	code, stdout, stderr, err := runInProcess(t.Context(), nil, append(args, "--backend", backend))
	require.NoError(t, err)
	require.Zero(t, code, stderr)
	return stdout
}

// A consoleProcess is the URL of a running "lockctl console".
type consoleProcess string

func startConsoleProcess(t *testing.T, args ...string) (_ consoleProcess, stop func()) {
	addr, err := freeport.Addr()
	require.NoError(t, err)
	p, err := startProcess(lockctlCommand(t, "", append([]string{"console", "--listen", addr}, args...)...))
	require.NoError(t, err)
	t.Cleanup(p.kill)
	return consoleProcess("http://" + addr), p.kill
}

// request returns the body of the response, or the error. It posts form unless that is empty.
func (c consoleProcess) request(t *testing.T, path, form string) string {
	method := http.MethodGet
	if form != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(t.Context(), method, string(c)+path, strings.NewReader(form))
	require.NoError(t, err)
	request.Close = true
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return string(body)
}

func (c consoleProcess) await(t *testing.T, path, text string) {
	t.Helper()
	testwait.Eventually(t, path+" contains "+text, func() bool { return strings.Contains(c.request(t, path, ""), text) })
}

func TestActBackendSelectsSameData(t *testing.T) {
	t.Parallel()
	database := pgserver.Start(t).Database(t)
	db, err := sql.Open("pgx", database)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE SCHEMA prod; CREATE SCHEMA staging; CREATE ROLE prod LOGIN SUPERUSER; CREATE ROLE staging LOGIN SUPERUSER")
	require.NoError(t, err)
	as := func(user string) string { return strings.Replace(database, "://postgres@", "://"+user+"@", 1) }
	own := func(user string) string { return as(user) + "&search_path=%22$user%22" }
	prod, staging := database+"&schema=prod", database+"&schema=staging"

	for name, test := range map[string]struct {
		prod, staging string
		act           []string
		refusal       string
	}{
		"schemas":    {prod, staging, []string{as("prod") + "&schema=prod", as("prod") + "&search_path=staging"}, ""},
		"users":      {own("prod"), own("staging"), []string{own("prod"), own("staging")}, ""},
		"other-user": {prod, staging, []string{as("prod")}, "selects prod.distributed_locks instead of staging.distributed_locks"},
	} {
		outputOn(t, prod, "queue", "put", name, "hello", "--id", "mail-1")
		outputOn(t, staging, "queue", "put", name, "hello", "--id", "mail-1")
		args := []string{"--allow-changes", "--backend", "prod=" + test.prod, "--backend", "staging=" + test.staging}
		for _, act := range test.act {
			args = append(args, "--act-backend", act)
		}
		c, stop := startConsoleProcess(t, args...)
		c.await(t, "/api/objects?backend=staging", `"name":"`+name)
		response := c.request(t, "/api/act", "do=remove&backend=staging&kind=queue&reason=cleanup&name="+name+"&typed="+name)
		stop()
		require.Contains(t, response, test.refusal)
		require.Contains(t, outputOn(t, prod, "queue", "ls", name), "mail-1", name)
		require.Equal(t, test.refusal != "", strings.Contains(outputOn(t, staging, "queue", "ls", name), "mail-1"), response)
	}

	code, stderr := runSubprocess(t, staging, "console", "--listen", "127.0.0.1:0", "--act-backend", prod)
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "schema=prod does not match")
}

func TestHistorySeparatesBackendsWithOneAddress(t *testing.T) {
	t.Parallel()
	address := "redis://" + redisserver.Start(t).Addr()
	urls := map[string]string{"prod": address + "?prefix=prod:", "staging": address + "?prefix=staging:", "plain": address}
	for name, backend := range urls {
		outputOn(t, backend, "queue", "put", "emails", "hello")
		outputOn(t, backend, "queue", "pause", "emails", "--reason", "because-"+name)
	}
	database := "sqlite:" + filepath.Join(t.TempDir(), "history.db")
	for _, order := range [][]string{{"prod", "staging", "plain"}, {"plain", "staging", "prod"}, {"staging"}} {
		args := []string{"--record", database}
		for _, name := range order {
			args = append(args, "--backend", name+"="+urls[name])
		}
		c, stop := startConsoleProcess(t, args...)
		for _, name := range order {
			c.await(t, "/api/history?acts=true&backend="+name, "because-"+name)
		}
		for _, name := range order {
			for _, source := range []string{database, string(c)} {
				out := outputOn(t, urls[name], "history", "--audit", "--record", source, "-o", "json")
				require.Contains(t, out, "because-"+name, source)
				require.Equal(t, 1, strings.Count(out, "because-"), out)
			}
		}
		require.Contains(t, outputOn(t, address+"/0?prefix=staging:", "history", "--audit", "--record", string(c)), "because-staging")
		if len(order) == 1 { // the address is unambiguous in this console
			require.Contains(t, c.request(t, "/api/history?acts=true&backend="+url.QueryEscape(address), ""), "because-staging")
		}
		require.NotContains(t, outputOn(t, address+"?prefix=other:", "history", "--audit", "--record", string(c)), "because-")
		stop()
	}
	require.Contains(t, outputOn(t, urls["prod"], "ls", "-o", "json"), `"backend":"`+address+`"`)
}
