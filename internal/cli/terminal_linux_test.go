package cli

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/ptytest"
	"github.com/lockctl/lockctl/recipes"
)

// screenText collects what a terminal was sent.
type screenText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *screenText) read(pty ptytest.PTY) {
	buf := make([]byte, 4096)
	for {
		n, err := pty.Master.Read(buf)
		s.mu.Lock()
		s.text.Write(buf[:n])
		s.mu.Unlock()
		if err != nil {
			return // the other side was closed
		}
	}
}

func (s *screenText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// TestWatchOnTerminal looks at the table as it is drawn.
func TestWatchOnTerminal(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url := "etcd://" + server.Addr()
	client, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	defer client.Close()

	pty := ptytest.Open(t)
	pty.Resize(t, 120, 20)
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), "NO_COLOR=1", "LOCKCTL_TEST_ARGS=--backend "+url+" watch")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Terminal, pty.Terminal, pty.Terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(t, cmd.Start())
	var seen screenText
	var reading sync.WaitGroup
	reading.Go(func() { seen.read(pty) })
	shows := func(text string) {
		t.Helper()
		require.Eventually(t, func() bool { return strings.Contains(seen.String(), text) }, patience, 10*time.Millisecond, text)
	}

	shows("0 objects  live")
	mutex, err := client.Mutex("on/screen", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)
	shows("on/screen")
	require.NoError(t, hold.Unlock(t.Context()))
	pty.Type(t, "\x03") // Ctrl-C
	require.NoError(t, cmd.Wait())
	shows("\x1b[?25h\x1b[?1049l")            // shows the cursor and leaves the alternate screen
	require.NoError(t, pty.Terminal.Close()) // ends the reading
	reading.Wait()
	require.True(t, strings.HasPrefix(seen.String(), "\x1b[?1049h\x1b[?25l"))
	require.NotContains(t, seen.String(), "\x1b[1m", "NO_COLOR is set")
}

// TestBreakAtTerminal types the lock's name, wrong at first, after another holder
// has come in between, and in the end right.
func TestBreakAtTerminal(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url := "etcd://" + server.Addr()
	client, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("job", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)

	pty := ptytest.Open(t)
	var seen screenText
	var reading sync.WaitGroup
	reading.Go(func() { seen.read(pty) })
	prompts := 0
	breakJob := func(answer string, meanwhile func()) int {
		self, err := os.Executable()
		require.NoError(t, err)
		cmd := exec.Command(self)
		cmd.Env = append(os.Environ(), "LOCKCTL_TEST_ARGS=--backend "+url+" break job --reason hangs")
		cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Terminal, pty.Terminal, pty.Terminal
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		require.NoError(t, cmd.Start())
		prompts++
		require.Eventually(t, func() bool {
			return strings.Count(seen.String(), "Type the name of the lock to break it (job): ") == prompts
		}, patience, 10*time.Millisecond)
		meanwhile()
		pty.Type(t, answer)
		_ = cmd.Wait() // the exit code is looked at
		return cmd.ProcessState.ExitCode()
	}

	require.Equal(t, cmdutil.ExitNotAcquired, breakJob("jobs\n", func() {}))
	require.NoError(t, hold.Context().Err())
	require.Equal(t, cmdutil.ExitNotAcquired, breakJob("job\n", func() {
		require.NoError(t, hold.Unlock(t.Context()))
		hold, err = mutex.Lock(t.Context())
		require.NoError(t, err)
	}))
	require.NoError(t, hold.Context().Err(), "it was not the one that was shown")
	require.Equal(t, cmdutil.ExitSignal+int(syscall.SIGINT), breakJob("\x03", func() {}))
	require.NoError(t, hold.Context().Err())
	require.Equal(t, cmdutil.ExitOK, breakJob("job\n", func() {}))
	<-hold.Context().Done()

	require.NoError(t, pty.Terminal.Close()) // ends the reading
	reading.Wait()
	require.Contains(t, seen.String(), `lock "job" was not broken: the hold shown above has already ended`)
	require.Contains(t, seen.String(), `holds lock "job" (entry `)
	require.Contains(t, seen.String(), `lock "job" was not broken: the name you typed does not match`)
	require.Equal(t, 1, strings.Count(seen.String(), `broke lock "job", which was held by`))
}

// TestBreakWaiterThatAcquires checks the message for a waiter that acquires the lock during the prompt.
func TestBreakWaiterThatAcquires(t *testing.T) {
	t.Parallel()
	url := "etcd://" + etcdtest.Start(t).Addr()
	client, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	defer client.Close()
	first, err := client.Mutex("job", nil)
	require.NoError(t, err)
	second, err := client.Mutex("job", &recipes.MutexOptions{Label: "second"})
	require.NoError(t, err)
	hold, err := first.Lock(t.Context())
	require.NoError(t, err)
	acquired := make(chan *recipes.Hold, 1)
	go func() {
		next, _ := second.Lock(t.Context()) // nil fails the test below
		acquired <- next
	}()
	var lock recipes.Object
	require.Eventually(t, func() bool {
		lock, err = client.Inspect(t.Context(), "job")
		return err == nil && len(lock.Waiters()) == 1
	}, patience, 10*time.Millisecond)

	pty := ptytest.Open(t)
	var seen screenText
	var reading sync.WaitGroup
	reading.Go(func() { seen.read(pty) })
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), "LOCKCTL_TEST_ARGS=--backend "+url+" break job --reason hangs --entry "+lock.Waiters()[0].ID)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Terminal, pty.Terminal, pty.Terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(t, cmd.Start())
	require.Eventually(t, func() bool { return strings.Contains(seen.String(), "Type the name") }, patience, 10*time.Millisecond)
	require.NoError(t, hold.Unlock(t.Context()))
	next := <-acquired
	require.NotNil(t, next)
	pty.Type(t, "job\n")
	require.NoError(t, cmd.Wait())
	<-next.Context().Done()

	require.NoError(t, pty.Terminal.Close()) // ends the reading
	reading.Wait()
	require.Contains(t, seen.String(), `(second) is waiting for lock "job"`)
	require.Contains(t, seen.String(), `(second) has acquired lock "job" in the meantime`)
	require.Regexp(t, `broke lock "job", which was held by \S+ \(second\)`, seen.String())
	require.NotContains(t, seen.String(), "from the wait queue")
}

// TestWaitAtTerminal has a person told why nothing happens, without --verbose.
func TestWaitAtTerminal(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	url := "etcd://" + server.Addr()
	client, err := etcd.Dial(t.Context(), url, nil)
	require.NoError(t, err)
	defer client.Close()
	e, err := election.New(client, "main", nil)
	require.NoError(t, err)
	lead, err := e.Campaign(t.Context(), "")
	require.NoError(t, err)
	defer func() { require.NoError(t, lead.Resign(t.Context())) }()

	pty := ptytest.Open(t)
	var seen screenText
	var reading sync.WaitGroup
	reading.Go(func() { seen.read(pty) })
	self, err := os.Executable()
	require.NoError(t, err)
	for args, says := range map[string]string{
		"hold main":  `waiting for lock "main", held by`,
		"elect main": `campaigning in election "main", led by`,
	} {
		cmd := exec.Command(self)
		cmd.Env = append(os.Environ(), "LOCKCTL_TEST_ARGS=--backend "+url+" "+args)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Terminal, pty.Terminal, pty.Terminal
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		require.NoError(t, cmd.Start())
		require.Eventually(t, func() bool { return strings.Contains(seen.String(), says) }, patience, 10*time.Millisecond, says)
		pty.Type(t, "\x03") // Ctrl-C
		_ = cmd.Wait()      // the exit code is looked at
		require.Equal(t, cmdutil.ExitSignal+int(syscall.SIGINT), cmd.ProcessState.ExitCode())
	}
	require.NoError(t, pty.Terminal.Close()) // ends the reading
	reading.Wait()
}
