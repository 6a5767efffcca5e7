package cli

import (
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/ptytest"
	"github.com/lockctl/lockctl/recipes"
)

// A terminal is a pseudoterminal that records the output of lockctl processes.
type terminal struct {
	ptytest.PTY
	t       *testing.T
	backend string
	reading sync.WaitGroup

	mu     sync.Mutex
	screen strings.Builder
}

// newTerminal starts an etcd server, and returns a terminal and a client for it.
func newTerminal(t *testing.T) (*terminal, *recipes.Client) {
	url := "etcd://" + etcdtest.Start(t).Addr()
	client := dialEtcd(t, url)
	term := &terminal{PTY: ptytest.Open(t), t: t, backend: url}
	term.reading.Go(func() { _, _ = io.Copy(term, term.Master) }) // fails when the other side is closed
	return term, client
}

func (term *terminal) Write(p []byte) (int, error) {
	term.mu.Lock()
	defer term.mu.Unlock()
	return term.screen.Write(p)
}

func (term *terminal) output() string {
	term.mu.Lock()
	defer term.mu.Unlock()
	return term.screen.String()
}

// start starts lockctl with this controlling terminal. The returned function waits for the exit code.
func (term *terminal) start(args string, env ...string) (wait func() int) {
	cmd := lockctlCommand(term.t, term.backend, strings.Fields(args)...)
	cmd.Env = append(cmd.Env, env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = term.Terminal, term.Terminal, term.Terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(term.t, cmd.Start())
	return func() int {
		_ = cmd.Wait() // the caller checks the exit code
		return cmd.ProcessState.ExitCode()
	}
}

// await waits until text has appeared n times.
func (term *terminal) await(text string, n int) {
	term.t.Helper()
	require.Eventually(term.t, func() bool { return strings.Count(term.output(), text) >= n }, waitTimeout, 10*time.Millisecond, text)
}

// finish closes the terminal and returns all of its output.
func (term *terminal) finish() string {
	require.NoError(term.t, term.Terminal.Close())
	term.reading.Wait()
	return term.output()
}

const ctrlC = "\x03"

func TestWatchDrawsTableOnTerminal(t *testing.T) {
	t.Parallel()
	term, client := newTerminal(t)
	term.Resize(t, 120, 20)
	wait := term.start("watch", "NO_COLOR=1")
	term.await("0 objects  live", 1)
	hold := acquireMutex(t, client, "on/screen")
	term.await("on/screen", 1)
	require.NoError(t, hold.Unlock(t.Context()))
	term.Type(t, ctrlC)
	require.Equal(t, cmdutil.ExitOK, wait())
	term.await("\x1b[?25h\x1b[?1049l", 1) // shows the cursor and leaves the alternate screen
	out := term.finish()
	require.True(t, strings.HasPrefix(out, "\x1b[?1049h\x1b[?25l"))
	require.NotContains(t, out, "\x1b[1m", "NO_COLOR is set")
}

// TestBreakConfirmationPrompt checks that a wrong name, a change of holder and Ctrl-C each leave the lock held, and
// that the correct name breaks it.
func TestBreakConfirmationPrompt(t *testing.T) {
	t.Parallel()
	term, client := newTerminal(t)
	hold := acquireMutex(t, client, "job")
	const prompt = "Type the name of the lock to break it (job): "
	prompts := 0
	breakJob := func(answer string, duringPrompt func()) int {
		wait := term.start("break job --reason hangs")
		prompts++
		term.await(prompt, prompts)
		duringPrompt()
		term.Type(t, answer)
		return wait()
	}

	require.Equal(t, cmdutil.ExitNotAcquired, breakJob("jobs\n", func() {}))
	require.NoError(t, hold.Context().Err())
	require.Equal(t, cmdutil.ExitNotAcquired, breakJob("job\n", func() {
		require.NoError(t, hold.Unlock(t.Context()))
		hold = acquireMutex(t, client, "job")
	}))
	require.NoError(t, hold.Context().Err(), "only the hold shown in the prompt may be broken")
	require.Equal(t, cmdutil.ExitSignal+int(syscall.SIGINT), breakJob(ctrlC, func() {}))
	require.NoError(t, hold.Context().Err())
	require.Equal(t, cmdutil.ExitOK, breakJob("job\n", func() {}))
	<-hold.Context().Done()

	out := term.finish()
	require.Equal(t, prompts, strings.Count(out, prompt))
	require.Contains(t, out, `lock "job" was not broken: the hold shown above has already ended`)
	require.Contains(t, out, `holds lock "job" (entry `)
	require.Contains(t, out, `lock "job" was not broken: the name you typed does not match`)
	require.Equal(t, 1, strings.Count(out, `broke lock "job", which was held by`))
}

// TestBreakWaiterThatAcquires checks the message for a waiter that acquires the lock during the prompt.
func TestBreakWaiterThatAcquires(t *testing.T) {
	t.Parallel()
	term, client := newTerminal(t)
	hold := acquireMutex(t, client, "job")
	second, err := client.Mutex("job", &recipes.MutexOptions{Label: "second"})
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
	}, waitTimeout, 10*time.Millisecond)

	wait := term.start("break job --reason hangs --entry " + lock.Waiters()[0].ID)
	term.await("Type the name", 1)
	require.NoError(t, hold.Unlock(t.Context()))
	next := <-acquired
	require.NotNil(t, next)
	term.Type(t, "job\n")
	require.Equal(t, cmdutil.ExitOK, wait())
	<-next.Context().Done()

	out := term.finish()
	require.Contains(t, out, `(second) is waiting for lock "job"`)
	require.Contains(t, out, `(second) has acquired lock "job" in the meantime`)
	require.Regexp(t, `broke lock "job", which was held by \S+ \(second\)`, out)
	require.NotContains(t, out, "from the wait queue")
}

// TestWaitIsReportedOnTerminal checks that lockctl names the holder that it is waiting for, even without --verbose.
func TestWaitIsReportedOnTerminal(t *testing.T) {
	t.Parallel()
	term, client := newTerminal(t)
	e, err := election.New(client, "main", nil)
	require.NoError(t, err)
	lead, err := e.Campaign(t.Context(), "")
	require.NoError(t, err)
	defer func() { require.NoError(t, lead.Resign(t.Context())) }()

	for i, args := range []string{"hold main", "elect main"} {
		wait := term.start(args)
		term.await("waiting for main: 1st in line; led by", i+1)
		term.Type(t, ctrlC)
		require.Equal(t, cmdutil.ExitSignal+int(syscall.SIGINT), wait())
	}
	term.finish()
}
