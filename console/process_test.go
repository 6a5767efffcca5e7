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
	"github.com/lockctl/lockctl/recipes"
)

// holdVariable is the environment variable that makes the test binary acquire a lock instead of running tests. Its
// value is the backend's URL, the lock's name and a label, separated by spaces.
const holdVariable = "CONSOLE_TEST_HOLD"

// leads makes the process campaign in an election instead of acquiring a mutex.
const leads = "leads"

func TestMain(m *testing.M) {
	if what := os.Getenv(holdVariable); what != "" {
		if err := hold(what); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(tests{m})
}

// A testSuite stops the shared browser before goleak checks for leaked goroutines.
type tests struct{ *testing.M }

func (m tests) Run() int {
	code := m.M.Run()
	if err := endChromium(); err != nil {
		fmt.Fprintln(os.Stderr, "end Chromium:", err)
		return 1
	}
	return code
}

// hold acquires a lock, prints "held", and releases the lock when standard input is closed.
func hold(what string) error {
	words := strings.Fields(what)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client, err := etcd.Dial(ctx, words[0], &etcd.Options{Client: recipes.ClientOptions{
		Owner: recipes.Owner{Program: "worker", Host: "worker-7", Label: words[2]},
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
	if words[2] == leads {
		e, err := election.New(client, words[1], nil)
		if err != nil {
			return err
		}
		if _, err := e.Campaign(ctx, "here"); err != nil {
			return err
		}
		return holding() // closing the client ends the term
	}
	mutex, err := client.Mutex(words[1], nil)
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

// contend starts a process that acquires a lock.
func contend(t *testing.T, url, name, label string) *contender {
	t.Helper()
	p := &contender{cmd: exec.Command(os.Args[0]), held: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), holdVariable+"="+url+" "+name+" "+label)
	p.cmd.Stderr = os.Stderr
	stdin, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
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
	case <-time.After(patience):
		t.Fatal("the process did not get the lock")
	}
	require.NoError(t, p.stdin.Close())
}

func (p *contender) kill() { _ = p.cmd.Process.Kill() } // it may have exited already
