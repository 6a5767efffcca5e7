package console

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

// holdEnv is the environment variable that makes the test binary acquire a lock instead of running tests. Its value is
// the backend's URL, the lock's name and a label, separated by spaces.
const holdEnv = "CONSOLE_TEST_HOLD"

// leaderLabel makes the process campaign in an election instead of acquiring a mutex.
const leaderLabel = "leads"

func TestMain(m *testing.M) {
	if what := os.Getenv(holdEnv); what != "" {
		if err := runContender(what); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(testSuite{m})
}

// A testSuite stops the shared browser before goleak checks for leaked goroutines.
type testSuite struct{ *testing.M }

func (m testSuite) Run() int {
	code := m.M.Run()
	if err := stopBrowser(); err != nil {
		fmt.Fprintln(os.Stderr, "end Chromium:", err)
		return 1
	}
	return code
}

// runContender acquires a lock, prints "held", and releases the lock when standard input is closed.
func runContender(spec string) error {
	args := strings.Fields(spec)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client, err := etcd.Dial(ctx, args[0], &etcd.Options{Client: recipes.ClientOptions{
		Owner: recipes.Owner{Program: "worker", Host: "worker-7", Label: args[2]},
	}})
	if err != nil {
		return err
	}
	defer client.Close()
	holding := func() error {
		fmt.Println("held")
		_, err := io.Copy(io.Discard, os.Stdin)
		return err
	}
	if args[2] == leaderLabel {
		e, err := election.New(client, args[1], nil)
		if err != nil {
			return err
		}
		if _, err := e.Campaign(ctx, "here"); err != nil {
			return err
		}
		return holding() // closing the client ends the term
	}
	mutex, err := client.Mutex(args[1], nil)
	if err != nil {
		return err
	}
	return mutex.Do(ctx, func(context.Context, *recipes.Hold) error { return holding() })
}

// A contender is a process that holds a lock or waits for it.
type contender struct {
	cmd   *exec.Cmd
	stdin io.Closer
	held  chan struct{} // closed when the process has acquired the lock
}

// startContender starts a process that acquires a lock.
func startContender(t *testing.T, url, name, label string) *contender {
	t.Helper()
	if ttl := quiet.DialTTL(t, url, 0); ttl != 0 {
		url += "?ttl=" + ttl.String()
	}
	p := &contender{cmd: exec.Command(os.Args[0]), held: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), holdEnv+"="+url+" "+name+" "+label)
	p.cmd.Stderr = os.Stderr
	p.stdin = must(p.cmd.StdinPipe())
	stdout := must(p.cmd.StdoutPipe())
	require.NoError(t, p.cmd.Start())
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if lines.Text() == "held" {
				close(p.held)
			}
		}
	}()
	t.Cleanup(func() {
		p.kill()
		<-read
		_ = p.cmd.Wait() // fails if the process was killed
	})
	return p
}

// release waits until the process holds the lock, and then makes it release the lock and exit.
func (p *contender) release(t *testing.T) {
	t.Helper()
	select {
	case <-p.held:
	case <-time.After(waitTimeout):
		t.Fatal("the process did not get the lock")
	}
	require.NoError(t, p.stdin.Close())
}

func (p *contender) kill() { _ = p.cmd.Process.Kill() } // it may have exited already
