package leasetest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
	"github.com/lockctl/lockctl/recipes"
)

// processEnv is the environment variable that passes the backend's URL to a child process.
const processEnv = "LEASETEST_STORE"

// An OpenFunc returns a client for a URL from Server.URL.
type OpenFunc func(ctx context.Context, url string, o Options) (Client, error)

// Main runs a package's tests and then checks for leaked goroutines. A package that runs the suite must call
// Main from TestMain, because the suite re-executes the test binary to run clients in other processes.
func Main(m *testing.M, open OpenFunc) {
	url := os.Getenv(processEnv)
	if url == "" {
		goleak.VerifyTestMain(m)
		return
	}
	p := &childServer{url: url, open: open}
	if err := p.serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// A request is a command that the suite sends to a child process.
type request struct {
	Command string        // "open", "lock", "unlock" or "count"
	Shift   time.Duration // for open: the offset of the child's wall clock
	TTL     time.Duration // for open
	Poll    time.Duration // for open
	Name    string        // the lock's name
	File    string        // for count: the counter file
	Times   int           // for count: the number of increments
}

// A response is the result of a request.
type response struct {
	Err   string    // any error other than ErrLost
	Lost  bool      // for unlock: whether the hold was lost
	Clock time.Time // the child's wall clock
	Token uint64    // for lock: the fencing token, or 0 if the store has none
}

// A childServer runs in a child process and executes the suite's requests.
type childServer struct {
	url    string
	open   OpenFunc
	client Client
	holds  map[string]Hold // by lock name
}

// serve executes requests until EOF.
func (p *childServer) serve(in io.Reader, out io.Writer) error {
	requests, responses := json.NewDecoder(in), json.NewEncoder(out)
	for {
		var req request
		if err := requests.Decode(&req); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		r := response{}
		if err := p.handle(req); errors.Is(err, recipes.ErrLost) {
			r.Lost = true
		} else if err != nil {
			r.Err = err.Error()
		} else if req.Command == "lock" {
			r.Token, _ = token(p.holds[req.Name])
		}
		r.Clock = time.Now()
		if err := responses.Encode(r); err != nil {
			return err
		}
	}
	if p.client == nil {
		return nil
	}
	return p.client.Close()
}

func (p *childServer) handle(req request) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*waitTimeout)
	defer cancel()
	if req.Command == "open" {
		if req.Shift != 0 {
			clock, err := wallclock.Patch()
			if err != nil {
				return err
			}
			clock.Shift(req.Shift)
		}
		p.holds = map[string]Hold{}
		p.client, err = p.open(ctx, p.url, Options{TTL: req.TTL, Poll: req.Poll})
		return err
	}
	m, err := p.client.Mutex(req.Name, nil)
	if err != nil {
		return err
	}
	switch req.Command {
	case "lock":
		p.holds[req.Name], err = m.Lock(ctx)
		return err
	case "unlock":
		return p.holds[req.Name].Unlock(ctx)
	case "count":
		for range req.Times {
			if err := m.Do(ctx, func(_ context.Context, h Hold) error { return incrementFile(req.File, h) }); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("unknown command %q", req.Command)
}

// incrementFile increments the counter in a file that only the lock protects. It also stores the hold's fencing
// token, and returns an error if the token did not increase.
func incrementFile(file string, h Hold) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var n int
	var last uint64
	if _, err := fmt.Sscan(string(data), &n, &last); err != nil {
		return fmt.Errorf("malformed counter file %q: %w", data, err)
	}
	current, ok := token(h)
	if ok && current <= last {
		return fmt.Errorf("token %d after %d", current, last)
	}
	return os.WriteFile(file, fmt.Appendln(nil, n+1, current), 0o600)
}

// A child is the suite's handle to a child process.
type child struct {
	requests  *json.Encoder
	responses chan response // closed when the child closes its stdout
}

// startChild starts a child process with its own client, or skips the test if other processes cannot reach the
// backend. A cleanup stops the child and requires it to exit successfully.
func (env *testEnv) startChild(t testing.TB, open request) *child {
	t.Helper()
	url := env.server.URL()
	if url == "" {
		t.Skip("the backend is not reachable from other processes")
	}
	var stderr bytes.Buffer
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), processEnv+"="+url)
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	c := &child{json.NewEncoder(in), make(chan response, 1)}
	go func() {
		defer close(c.responses)
		for decoder := json.NewDecoder(out); ; {
			var r response
			if decoder.Decode(&r) != nil {
				return
			}
			c.responses <- r
		}
	}()
	t.Cleanup(func() {
		_ = in.Close() // the child exits on EOF
		killer := time.AfterFunc(waitTimeout, func() { _ = cmd.Process.Kill() })
		defer killer.Stop()
		for range c.responses { // drain until the child closes its stdout
		}
		require.NoError(t, cmd.Wait(), "stderr of the child process: %s", &stderr)
	})
	open.Command = "open"
	r := c.call(t, open)
	ahead := time.Until(r.Clock) // compares wall clocks, because r.Clock has no monotonic reading
	require.InDelta(t, open.Shift.Seconds(), ahead.Seconds(), waitTimeout.Seconds())
	return c
}

func (c *child) send(t testing.TB, req request) {
	t.Helper()
	require.NoError(t, c.requests.Encode(req))
}

// receive waits for the next response, and fails the test if it reports an error.
func (c *child) receive(t testing.TB) response {
	t.Helper()
	select {
	case r, ok := <-c.responses:
		require.True(t, ok, "the child process has exited")
		require.Empty(t, r.Err)
		return r
	case <-time.After(4 * waitTimeout):
		t.Fatal("the child process does not respond")
		return response{}
	}
}

func (c *child) call(t testing.TB, req request) response {
	t.Helper()
	c.send(t, req)
	return c.receive(t)
}

// testClocks checks that waiting, acquiring and renewing work in processes whose wall clocks are off by an hour.
func testClocks(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	if !wallclock.Supported() {
		t.Skip(wallclock.ErrUnsupported)
	}
	const poll = 50 * time.Millisecond
	for name, shift := range map[string]time.Duration{"ahead": time.Hour, "behind": -time.Hour} {
		simtime.Subtest(t, name, func(t *testing.T) {
			simtime.Parallel(t)
			c := env.client(t, Options{TTL: keptTTL, Poll: poll})
			swapLocks(t, env, c, env.startChild(t, request{Shift: shift, TTL: keptTTL, Poll: poll}), name)
		})
	}
}

// swapLocks lets c and the child each hold one lock for longer than the TTL, while each waits for the other's lock.
func swapLocks(t *testing.T, env *testEnv, c Client, other *child, name string) {
	t.Helper()
	ours, theirs := name+"/parent", name+"/child"
	h := lock(t, env.mutex(t, c, ours))
	held := other.call(t, request{Command: "lock", Name: env.prefix + theirs})
	other.send(t, request{Command: "lock", Name: env.prefix + ours})
	waiter := lockAsync(testwait.Context(t), env.mutex(t, c, theirs))
	time.Sleep(5 * keptTTL / 4) // long enough to need a renewal
	require.NoError(t, context.Cause(h.Context()))
	require.Empty(t, other.responses, "the child acquired the parent's lock")
	require.True(t, waiter.Waiting(), "the parent acquired the child's lock")

	unlock(t, h)
	granted := other.receive(t)
	if last, ok := token(h); ok {
		require.Greater(t, granted.Token, last)
	}
	for _, name := range []string{ours, theirs} {
		require.False(t, other.call(t, request{Command: "unlock", Name: env.prefix + name}).Lost, "the child lost %s", name)
	}
	next := waiter.Granted(t)
	if current, ok := token(next); ok {
		require.Greater(t, current, held.Token)
	}
	unlock(t, next)
}

// testProcesses increments a counter file under the lock from several processes.
func testProcesses(t *testing.T, env *testEnv) {
	processes, each := soak.Or(3, 4), soak.Or(15, 60)
	file := filepath.Join(t.TempDir(), "number")
	require.NoError(t, os.WriteFile(file, []byte("0 0\n"), 0o600))
	var children []*child
	for range processes {
		children = append(children, env.startChild(t, request{TTL: quiet.TTL, Poll: 20 * time.Millisecond}))
	}
	for _, c := range children {
		c.send(t, request{Command: "count", Name: env.prefix + "processes", File: file, Times: each})
	}
	for _, c := range children {
		c.receive(t)
	}
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	number, _, _ := strings.Cut(string(data), " ")
	require.Equal(t, fmt.Sprint(processes*each), number)
}
