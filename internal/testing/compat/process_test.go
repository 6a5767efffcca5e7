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

// A process is a peer that runs.
type process struct {
	cmd   *exec.Cmd
	input io.Closer // it goes on until this is closed

	mu    sync.Mutex
	lines []string
	ended chan struct{}
}

func run(t *testing.T, program string, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(program, args...), ended: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test") // dynalite accepts any
	input, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	output, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.input, p.cmd.Stderr = input, p.cmd.Stdout
	require.NoError(t, p.cmd.Start())
	go func() {
		defer close(p.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.mu.Lock()
			p.lines = append(p.lines, lines.Text())
			p.mu.Unlock()
		}
		_ = p.cmd.Wait() // what it said tells whether it did what it should
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // it has ended, unless the test has failed
		<-p.ended
		if t.Failed() {
			t.Logf("%s %s:\n%s", filepath.Base(program), strings.Join(args, " "), p.said())
		}
	})
	return p
}

func (p *process) said() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.lines, "\n") + "\n"
}

// says waits for a line, and fails if the process ends without it.
func (p *process) says(t *testing.T, line string) {
	t.Helper()
	testwait.Eventually(t, line, func() bool {
		over := false
		select {
		case <-p.ended:
			over = true
		default:
		}
		found := strings.Contains("\n"+p.said(), "\n"+line+"\n")
		if over && !found {
			t.Fatalf("ended without saying %q: %s", line, p.said())
		}
		return found
	})
}

// end has the process finish what it does.
func (p *process) end(t *testing.T) {
	t.Helper()
	require.NoError(t, p.input.Close())
	p.says(t, "done")
}
