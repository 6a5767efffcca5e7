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

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// code N CMD… runs a command and checks its exit code.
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

// refused lockctl ARGS… checks that bad input is refused, before anything is done.
func scriptRefused(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || args[0] != "lockctl" {
		ts.Fatalf("usage: refused lockctl arguments…")
	}
	expect(ts, cmdutil.ExitUsage, args)
}

// expect runs a command that only looks, has its output looked at by what follows, and checks
// its exit code.
func expect(ts *testscript.TestScript, want int, args []string) {
	code, stdout, stderr := look(ts, args)
	_, outErr := io.WriteString(ts.Stdout(), stdout)
	_, errsErr := io.WriteString(ts.Stderr(), stderr)
	ts.Check(errors.Join(outErr, errsErr))
	if code != want {
		ts.Fatalf("exit code %d, want %d; it said: %s%s", code, want, stdout, stderr)
	}
}

// look lockctl ARGS… is exec for what only looks.
func scriptLook(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || args[0] != "lockctl" {
		ts.Fatalf("usage: look lockctl arguments…")
	}
	expect(ts, cmdutil.ExitOK, args)
}

// until REGEXP CMD… runs a command that looks at something again and again, until its output
// matches.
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
			ts.Logf("[the last output]\n%s", stdout)
		}
	}()
	poll(ts, "the output of "+strings.Join(args[1:], " "), func() bool {
		_, stdout, _ = look(ts, args[1:])
		found = want.MatchString(stdout) != neg
		return found
	})
	_, err = io.WriteString(ts.Stdout(), stdout)
	ts.Check(err)
}

// look runs a command that only looks. What scripts often look with needs no process: lockctl,
// unless the service wants something in the process's environment, and "cat FILE".
func look(ts *testscript.TestScript, args []string) (code int, stdout, stderr string) {
	s := ts.Value("service").(scriptService)
	switch {
	case args[0] == "cat" && len(args) == 2:
		data, _ := os.ReadFile(ts.MkAbs(args[1])) // what is not there yet is waited for
		return 0, string(data), ""
	case args[0] == "lockctl" && len(s.env) == 0:
		code, stdout, stderr, err := runInside(context.Background(), []string{"LOCKCTL_BACKEND=" + ts.Getenv("LOCKCTL_BACKEND")}, args[1:])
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

// json FILE checks that each line is JSON, of UTF-8.
func scriptJSON(ts *testscript.TestScript, neg bool, args []string) {
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		if (json.Valid([]byte(line)) && utf8.ValidString(line)) == neg {
			ts.Fatalf("in %s: %s", args[0], line)
		}
	}
}

// file NAME… waits until the files exist and are not empty.
func scriptFile(ts *testscript.TestScript, neg bool, args []string) {
	for _, name := range args {
		poll(ts, "file "+name, func() bool {
			info, err := os.Stat(ts.MkAbs(name))
			return err == nil && info.Size() > 0
		})
	}
}

// dead PIDFILE waits until the process is gone, or a zombie.
func scriptDead(ts *testscript.TestScript, neg bool, args []string) {
	pid := strings.TrimSpace(ts.ReadFile(args[0]))
	poll(ts, "the end of process "+pid, func() bool {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

// stall requests|replies|both|none makes the script's link do that.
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

// expire LOCK ends the session of a lock's holder a session as the
// service does when its TTL has passed.
func scriptExpire(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("service").(scriptService)
	ts.Check(ts.Exec("lockctl", "show", args[0], "-o", "json"))
	var lock struct{ Holders []statejson.Entry }
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("stdout")), &lock))
	s.expire(failer{ts: ts}, lock.Holders[0].Session)
}

// plant NAME VALUE puts an entry into a lock's queue behind lockctl's back.
func scriptPlant(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("service").(scriptService)
	s.plant(failer{ts: ts}, ts.Getenv("ROOT"), args[0], args[1])
}

// litter NAME puts rubbish beside everything that is called NAME, as other programs may leave it: names
// that begin with "litter", for whatever is stored of the object.
func scriptLitter(ts *testscript.TestScript, neg bool, args []string) {
	s := ts.Value("service").(scriptService)
	s.litter(failer{ts: ts}, ts.Getenv("ROOT"), args[0])
}

// browse lockctl ARGS… looks at each object that litter has made, in the place of NAME in the arguments. What
// can't be read may be an error; all that is written is one piece of text or JSON.
func scriptBrowse(ts *testscript.TestScript, neg bool, args []string) {
	for i := range rubbish("{}") {
		for _, format := range []string{"text", "json"} {
			call := append(slices.Clone(args), "-o", format)
			for j := range call {
				call[j] = strings.ReplaceAll(call[j], "NAME", fmt.Sprintf("litter%02d", i))
			}
			code, stdout, stderr := look(ts, call)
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

// rubbish is made of a good value: cut off, of other types, in another encoding, with numbers and times
// that no version writes, deep and long.
func rubbish(value string) []string {
	all := []string{"", "not json \x1b[2J", "\xff\xfe\x00", "null", "{}", "[]", "7", `"text"`, value[:len(value)/2], value + "}",
		strings.Repeat("[", 9000) + strings.Repeat("]", 9000), `"` + strings.Repeat("x", 300<<10) + `"`}
	deep := strings.Repeat(`{"a":`, 5000) + "1" + strings.Repeat("}", 5000)
	for _, change := range [][2]string{
		{`:-?[0-9.]+`, ":-1"}, {`:-?[0-9.]+`, ":9223372036854775807"}, {`:-?[0-9.]+`, ":1e999"}, {`:-?[0-9.]+`, ":" + deep}, {`:"[^"]*"`, ":7"},
		{`:"[^"]*"`, ":\"\xfc\\u001b[2J\\u202e\\n\""}, {`"20[0-9]{2}-[^"]*"`, `"9999-12-31T23:59:59-23:59"`}, {`"20[0-9]{2}-[^"]*"`, `"0001-01-01T00:00:00+24:00"`},
	} {
		all = append(all, regexp.MustCompile(change[0]).ReplaceAllLiteralString(value, change[1]))
	}
	return all
}

// capture NAME REGEXP sets a variable to what the first group matches in the last output.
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

// get URL PATTERN reads a page until the pattern is in it: what it shows comes by a
// watch.
func scriptGet(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 3 {
		ts.Fatalf("usage: get url pattern [form to post]")
	}
	client := http.Client{Timeout: patience}
	defer client.CloseIdleConnections()
	ask := func() (*http.Response, error) { return client.Get(args[0]) }
	if len(args) == 3 {
		ask = func() (*http.Response, error) {
			return client.Post(args[0], "application/x-www-form-urlencoded", strings.NewReader(args[2]))
		}
	}
	pattern := regexp.MustCompile(args[1])
	poll(ts, args[1]+" in "+args[0], func() bool {
		response, err := ask()
		ts.Check(err)
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		ts.Check(err)
		return pattern.Match(page)
	})
}

// failer fails a script where a testing.TB is asked for.
type failer struct {
	testing.TB
	ts *testscript.TestScript
}

func (f failer) Helper()                           {}
func (f failer) Errorf(format string, args ...any) { f.ts.Fatalf(format, args...) }
func (f failer) FailNow()                          { f.ts.Fatalf("failed") }

// poll looks until the condition holds. It spends no more than half of the time on looking.
func poll(ts *testscript.TestScript, what string, condition func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for {
		began := time.Now()
		if condition() {
			return
		}
		retry.Sleep(ctx, max(20*time.Millisecond, time.Since(began)))
		if ctx.Err() != nil {
			ts.Fatalf("waited too long for %s", what)
		}
	}
}
