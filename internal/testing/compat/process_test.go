package compat_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A process is a running peer.
type process struct {
	cmd   *exec.Cmd
	input io.Closer // the peer runs until this is closed

	mu     sync.Mutex
	lines  []string
	exited chan struct{}
}

func run(t *testing.T, program string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(program, args...), exited: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test") // dynalite accepts any
	input, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	output, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.input, p.cmd.Stderr = input, p.cmd.Stdout
	require.NoError(t, p.cmd.Start())
	go func() {
		defer close(p.exited)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.mu.Lock()
			p.lines = append(p.lines, lines.Text())
			p.mu.Unlock()
		}
		_ = p.cmd.Wait() // success is determined from the output
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // it has already exited, unless the test failed
		<-p.exited
		if t.Failed() {
			t.Logf("%s %s:\n%s", filepath.Base(program), strings.Join(args, " "), p.output())
		}
	})
	return p
}

func (p *process) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.lines, "\n") + "\n"
}

// waitForLine waits until the process prints the line, and fails the test if it exits first.
func (p *process) waitForLine(t *testing.T, line string) {
	t.Helper()
	testwait.Eventually(t, line, func() bool {
		exited := false
		select {
		case <-p.exited:
			exited = true
		default:
		}
		found := strings.Contains("\n"+p.output(), "\n"+line+"\n")
		if exited && !found {
			t.Fatalf("exited without printing %q: %s", line, p.output())
		}
		return found
	})
}

// stop closes the process's stdin and waits for it to finish.
func (p *process) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, p.input.Close())
	p.waitForLine(t, "done")
}
