package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// scriptCode implements "code N CMD…", which runs a command and checks its exit code.
func scriptCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N command…")
	}
	err := ts.Exec(args[1], args[2:]...)
	code := 0
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if args[0] != strconv.Itoa(code) {
		ts.Fatalf("exit code %d, want %s", code, args[0])
	}
}

// scriptRefused implements "refused lockctl ARGS…", which expects a usage error.
func scriptRefused(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || args[0] != "lockctl" {
		ts.Fatalf("usage: refused lockctl arguments…")
	}
	expectExitCode(ts, cmdutil.ExitUsage, args)
}

// expectExitCode runs a read-only command, makes its output available to the script, and checks its exit code.
func expectExitCode(ts *testscript.TestScript, want int, args []string) {
	code, stdout, stderr := runReadOnly(ts, args)
	_, stdoutErr := io.WriteString(ts.Stdout(), stdout)
	_, stderrErr := io.WriteString(ts.Stderr(), stderr)
	ts.Check(errors.Join(stdoutErr, stderrErr))
	if code != want {
		ts.Fatalf("exit code %d, want %d; output: %s%s", code, want, stdout, stderr)
	}
}

// scriptLook implements "look lockctl ARGS…", a faster exec for read-only commands.
func scriptLook(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || args[0] != "lockctl" {
		ts.Fatalf("usage: look lockctl arguments…")
	}
	expectExitCode(ts, cmdutil.ExitOK, args)
}

// scriptUntil implements "until REGEXP CMD…", which repeats a read-only command until its output matches.
func scriptUntil(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: until regexp command…")
	}
	want, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	var stdout string
	found := false
	defer func() {
		if !found {
			ts.Logf("[last output]\n%s", stdout)
		}
	}()
	poll(ts, "the output of "+strings.Join(args[1:], " "), func() bool {
		_, stdout, _ = runReadOnly(ts, args[1:])
		found = want.MatchString(stdout) != neg
		return found
	})
	_, err = io.WriteString(ts.Stdout(), stdout)
	ts.Check(err)
}

// runReadOnly runs a read-only command. For speed, it avoids starting a process for "cat FILE", and for lockctl unless
// the backend requires environment variables.
func runReadOnly(ts *testscript.TestScript, args []string) (code int, stdout, stderr string) {
	s := ts.Value("backend").(scriptBackend)
	switch {
	case args[0] == "cat" && len(args) == 2:
		data, _ := os.ReadFile(ts.MkAbs(args[1])) // the script may be waiting for the file to appear
		return 0, string(data), ""
	case args[0] == "lockctl" && len(s.env) == 0:
		code, stdout, stderr, err := runInProcess(context.Background(), []string{"LOCKCTL_BACKEND=" + ts.Getenv("LOCKCTL_BACKEND")}, args[1:])
		ts.Check(err)
		return code, stdout, stderr
	}
	err := ts.Exec(args[0], args[1:]...)
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		code = exit.ExitCode()
	}
	return code, ts.ReadFile("stdout"), ts.ReadFile("stderr")
}

// scriptJSON implements "json FILE", which checks that each line is valid JSON and valid UTF-8.
func scriptJSON(ts *testscript.TestScript, neg bool, args []string) {
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		if (json.Valid([]byte(line)) && utf8.ValidString(line)) == neg {
			ts.Fatalf("in %s: %s", args[0], line)
		}
	}
}

// scriptFile implements "file NAME…", which waits until the files exist and are not empty.
func scriptFile(ts *testscript.TestScript, neg bool, args []string) {
	for _, name := range args {
		poll(ts, "file "+name, func() bool {
			info, err := os.Stat(ts.MkAbs(name))
			return err == nil && info.Size() > 0
		})
	}
}

// scriptDead implements "dead PIDFILE", which waits until the process is gone or is a zombie.
func scriptDead(ts *testscript.TestScript, neg bool, args []string) {
	pid := strings.TrimSpace(ts.ReadFile(args[0]))
	poll(ts, "process "+pid+" to exit", func() bool {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

// scriptStall implements "stall requests|replies|both|none", which stalls or resumes traffic through $LINK.
func scriptStall(ts *testscript.TestScript, neg bool, args []string) {
	link := ts.Value("link").(*faultlink.Link)
	switch args[0] {
	case "requests":
		link.Stall(faultlink.Requests)
	case "replies":
		link.Stall(faultlink.Replies)
	case "both":
		link.Stall(faultlink.Both)
	case "none":
		link.Resume()
	default:
		ts.Fatalf("unknown stall %q", args[0])
	}
}

// scriptExpire implements "expire LOCK", which ends the holder's session as if its TTL had expired.
func scriptExpire(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("backend").(scriptBackend)
	ts.Check(ts.Exec("lockctl", "show", args[0], "-o", "json"))
	var lock struct{ Holders []statejson.Entry }
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &lock))
	s.expire(scriptTB{ts: ts}, lock.Holders[0].Session)
}

// scriptPlant implements "plant NAME VALUE", which writes an entry directly into a lock's wait queue.
func scriptPlant(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("backend").(scriptBackend)
	s.plant(scriptTB{ts: ts}, ts.Getenv("ROOT"), args[0], args[1])
}

// scriptLitter implements "litter NAME", which stores malformed copies of an object, as another program might. The
// copies are named litter00, litter01 and so on.
func scriptLitter(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("backend").(scriptBackend)
	s.litter(scriptTB{ts: ts}, ts.Getenv("ROOT"), args[0])
}

// scriptBrowse implements "browse lockctl ARGS…", which runs the command with NAME replaced by each object that litter
// created. The command may fail, but its output must be well formed and escaped, with at most one line of errors.
func scriptBrowse(ts *testscript.TestScript, neg bool, args []string) {
	for i := range malformedValues("{}") {
		for _, format := range []string{"text", "json"} {
			call := append(slices.Clone(args), "-o", format)
			for j := range call {
				call[j] = strings.ReplaceAll(call[j], "NAME", fmt.Sprintf("litter%02d", i))
			}
			code, stdout, stderr := runReadOnly(ts, call)
			if !utf8.ValidString(stdout+stderr) || strings.Contains(stdout+stderr, "\x1b") || strings.Count(stderr, "\n") > 1 {
				ts.Fatalf("%q: exit code %d: %.500q %.500q", call, code, stdout, stderr)
			}
			for line := range strings.Lines(stdout) {
				if format == "json" && !json.Valid([]byte(line)) {
					ts.Fatalf("%q: %.500q", call, line)
				}
			}
		}
	}
}

// maxLitter is a size that every store accepts. A job's state, and thus its malformed copies, grows with each run.
const maxLitter = 900 << 10

// malformedValues derives values from a valid one: truncated, mistyped, wrongly encoded, deeply nested, very long, or
// with out-of-range numbers and times.
func malformedValues(value string) []string {
	all := []string{"", "not json \x1b[2J", "\xff\xfe\x00", "null", "{}", "[]", "7", `"text"`, value[:len(value)/2], value + "}",
		strings.Repeat("[", 9000) + strings.Repeat("]", 9000), `"` + strings.Repeat("x", 300<<10) + `"`}
	deep := strings.Repeat(`{"a":`, 5000) + "1" + strings.Repeat("}", 5000)
	for _, change := range [][2]string{
		{`:-?[0-9.]+`, ":-1"}, {`:-?[0-9.]+`, ":9223372036854775807"}, {`:-?[0-9.]+`, ":1e999"}, {`:-?[0-9.]+`, ":" + deep}, {`:"[^"]*"`, ":7"},
		{`:"[^"]*"`, ":\"\xfc\\u001b[2J\\u202e\\n\""}, {`"20[0-9]{2}-[^"]*"`, `"9999-12-31T23:59:59-23:59"`}, {`"20[0-9]{2}-[^"]*"`, `"0001-01-01T00:00:00+24:00"`},
	} {
		changed := regexp.MustCompile(change[0]).ReplaceAllLiteralString(value, change[1])
		all = append(all, changed[:min(len(changed), maxLitter)])
	}
	return all
}

// scriptCapture implements "capture NAME REGEXP", which sets a variable to the first submatch in the last output.
func scriptCapture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture name regexp")
	}
	found := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) < 2 {
		ts.Fatalf("no match for %q in stdout", args[1])
	}
	ts.Setenv(args[0], found[1])
}

// scriptGet implements "get URL PATTERN [FORM]", which fetches a page, or posts a form, until the response matches. It
// polls because the console is updated asynchronously. It sends $HEADER, if that is set to "NAME: VALUE".
func scriptGet(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 3 {
		ts.Fatalf("usage: get url pattern [form to post]")
	}
	client := http.Client{Timeout: waitTimeout}
	defer client.CloseIdleConnections()
	method, form := http.MethodGet, ""
	if len(args) == 3 {
		method, form = http.MethodPost, args[2]
	}
	pattern := regexp.MustCompile(args[1])
	poll(ts, args[1]+" in "+args[0], func() bool {
		request, err := http.NewRequest(method, args[0], strings.NewReader(form))
		ts.Check(err)
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if name, value, ok := strings.Cut(ts.Getenv("HEADER"), ": "); ok {
			request.Header.Set(name, value)
		}
		response, err := client.Do(request)
		ts.Check(err)
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		ts.Check(err)
		return pattern.Match(page)
	})
}

// scriptTB adapts a script to testing.TB, so that failed assertions fail the script.
type scriptTB struct {
	testing.TB
	ts *testscript.TestScript
}

func (f scriptTB) Helper()                           {}
func (f scriptTB) Name() string                      { return f.ts.Name() }
func (f scriptTB) Errorf(format string, args ...any) { f.ts.Fatalf(format, args...) }
func (f scriptTB) FailNow()                          { f.ts.Fatalf("failed") }

// poll waits until condition is true. It spends at most half of the time evaluating the condition.
func poll(ts *testscript.TestScript, what string, condition func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	for {
		start := time.Now()
		if condition() {
			return
		}
		retry.Sleep(ctx, max(20*time.Millisecond, time.Since(start)))
		if ctx.Err() != nil {
			ts.Fatalf("timed out waiting for %s", what)
		}
	}
}
