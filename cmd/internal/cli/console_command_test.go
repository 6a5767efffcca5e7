package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A printedCommands runs the commands that a console prints for the objects with one name.
type printedCommands struct {
	t       *testing.T
	console http.Handler
	backend string
	name    string
}

func (p printedCommands) lockctl(args ...string) string {
	p.t.Helper()
	code, stdout, stderr := run(p.t, []string{"LOCKCTL_BACKEND=" + p.backend}, args...)
	require.Zero(p.t, code, "%q: %s", args, stderr)
	return stdout
}

func (p printedCommands) request(method, path string, query url.Values) string {
	query.Set("backend", "prod")
	query.Set("name", p.name)
	w := httptest.NewRecorder()
	p.console.ServeHTTP(w, httptest.NewRequestWithContext(p.t.Context(), method, "http://localhost"+path+"?"+query.Encode(), nil))
	return w.Body.String()
}

// shell runs a command as if it were pasted into a shell.
func (p printedCommands) shell(command string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "bash", "-c", command)
	if !strings.Contains(command, " --backend ") {
		cmd.Env = append(cmd.Environ(), "LOCKCTL_BACKEND="+p.backend)
	}
	out, err := cmd.CombinedOutput()
	require.NoError(p.t, err, "%s\n%s", command, out)
	return string(out)
}

// command returns the command of an action's form with the given field names and values.
func (p printedCommands) command(kind, do string, fields ...string) string {
	p.t.Helper()
	form := url.Values{"kind": {kind}, "do": {do}, "reason": {p.name}, "preview": {"command"}}
	for i := 0; i < len(fields); i += 2 {
		form.Add(fields[i], fields[i+1])
	}
	var result struct{ Command string }
	testwait.Eventually(p.t, "the console to offer "+do, func() bool {
		return json.Unmarshal([]byte(p.request(http.MethodPost, "/act", form)), &result) == nil && result.Command != ""
	})
	return result.Command
}

// act runs the command of an action's form, and returns what "lockctl show" prints afterward.
func (p printedCommands) act(kind, do string, fields ...string) string {
	p.t.Helper()
	p.shell(p.command(kind, do, fields...))
	return p.show(kind)
}

func (p printedCommands) show(kind string) string {
	_, stdout, _ := run(p.t, []string{"LOCKCTL_BACKEND=" + p.backend}, "show", "--kind", kind, "-o", "json", "--", p.name)
	return stdout
}

// start runs lockctl in the background until the object of the given kind has a holder.
func (p printedCommands) start(kind string, args ...string) {
	started, err := startProcess(lockctlCommand(p.t, p.backend, args...))
	require.NoError(p.t, err)
	p.t.Cleanup(started.kill)
	testwait.Eventually(p.t, "a holder", func() bool { return strings.Contains(p.show(kind), `"token"`) })
}

// onPage returns the first command on a page that starts with the given words.
func (p printedCommands) onPage(path string, query url.Values, words string) (command string) {
	pattern := regexp.MustCompile(`<code>(lockctl ` + words + ` [^<]*)</code>`)
	testwait.Eventually(p.t, "the command "+words, func() bool {
		match := pattern.FindStringSubmatch(p.request(http.MethodGet, path, query))
		if match != nil {
			command = html.UnescapeString(match[1])
		}
		return match != nil
	})
	return command
}

func TestCommandsThatTheConsolePrints(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	for i, name := range []string{"1001 reminder", `-it's "$(false)"; ?\ é`} {
		for kind, check := range map[string]func(printedCommands){
			"queue": checkQueueCommands, "lock": checkLockCommands, "job": checkJobCommands, "state": checkStateCommands,
		} {
			t.Run(fmt.Sprint(kind, i), func(t *testing.T) {
				t.Parallel()
				backend := fmt.Sprintf("etcd://%s/%s%d", server.Addr(), kind, i)
				client, err := etcd.Dial(t.Context(), backend, nil)
				require.NoError(t, err)
				defer client.Close()
				c, err := console.New([]console.Backend{{Name: "prod", URL: backend, Client: client}}, nil)
				require.NoError(t, err)
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- c.Run(ctx) }()
				defer func() { stop(); require.NoError(t, <-done) }()
				check(printedCommands{t, c, backend, name})
			})
		}
	}
}

func checkQueueCommands(p printedCommands) {
	t, firstWord := p.t, strings.Fields(p.name)[0]
	kill := func() {
		code, stderr := runSubprocess(t, p.backend, "queue", "take", "--max-attempts", "1", "--", p.name, "--", "sh", "-c", `echo "$0" >&2; false`, p.name)
		require.Equal(t, 1, code, stderr)
	}
	states := func() (states []string) {
		for line := range strings.Lines(p.lockctl("queue", "ls", "-o", "json", "--", p.name)) {
			var item struct{ ID, State string }
			require.NoError(t, json.Unmarshal([]byte(line), &item))
			states = append(states, item.ID+"="+item.State)
		}
		return states
	}
	bystander, command := firstWord+"=delayed", ""
	p.lockctl("queue", "put", "--id", firstWord, "--delay", "1h", "--", p.name, "live")
	require.Contains(t, p.shell(p.onPage("/item", url.Values{"id": {firstWord}}, "queue show")), "live")
	for _, selection := range [][]string{nil, {"item", p.name}, {"error", "exit code 1: " + p.name}} {
		p.lockctl("queue", "put", "--id", p.name, "--", p.name, "x")
		kill()
		p.act("queue", "requeue", selection...)
		require.ElementsMatch(t, []string{p.name + "=ready", bystander}, states(), selection)
		kill()
		testwait.Eventually(t, "the console to see the dead letter", func() bool {
			command = p.command("queue", "delete", selection...)
			return strings.Contains(command, "--state dead")
		})
		p.shell(command)
		require.Equal(t, []string{bystander}, states(), selection)
	}
	require.Contains(t, p.act("queue", "pause", "for", "1h"), `"pause`)
	require.NotContains(t, p.act("queue", "resume"), `"pause`)
	p.act("queue", "remove")
	require.Empty(t, states())
}

func checkLockCommands(p printedCommands) {
	t := p.t
	p.start("lock", "hold", "--", p.name, "--", "sleep", "600")
	require.Contains(t, p.shell(p.onPage("/act", url.Values{"do": {"break"}}, "why")), "is blocked")
	p.shell(strings.Replace(p.command("lock", "break"), " break ", " break --yes ", 1))
	require.NotContains(t, p.show("lock"), `"token"`)
	p.start("lock", "hold", "--release-when-asked", "--", p.name, "--", "sleep", "600")
	require.NotContains(t, p.act("lock", "ask"), `"token"`)
	p.act("lock", "freeze", "for", "1h")
	require.Contains(t, p.lockctl("why", "--", p.name), "frozen")
	p.act("lock", "unfreeze", "only", p.name)
	require.NotContains(t, p.lockctl("why", "--", p.name), "frozen")
	p.act("semaphore", "permits", "permits", "37")
	require.Contains(t, p.lockctl("semaphore", "--", p.name), "37")
}

func checkJobCommands(p printedCommands) {
	t := p.t
	p.start("job", "job", "--every", "24h", "--", p.name, "--", "true")
	require.Contains(t, p.act("job", "pause", "for", "1h"), `"pause`)
	require.NotContains(t, p.act("job", "resume"), `"pause`)
	require.Contains(t, p.act("job", "run"), `"manual`)
}

func checkStateCommands(p printedCommands) {
	t := p.t
	p.act("register", "value", "version", "0", "value", p.name)
	require.Equal(t, p.name+"\n", p.lockctl("get", "--", p.name))
	require.Contains(t, p.act("barrier", "set"), `"by"`)
	require.NotContains(t, p.act("barrier", "lift"), `"by"`)
	require.Contains(t, p.act("limiter", "limit", "rate", "37/s"), "37")
	p.lockctl("latch", "down", "--count", "1", "--", p.name)
	require.Contains(t, p.show("latch"), `"by"`)
	require.NotContains(t, p.act("latch", "remove"), `"by"`)
}
