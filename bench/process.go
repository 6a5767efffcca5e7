package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// exitTimeout is how long a process may take to exit after its input is closed.
const exitTimeout = 15 * time.Second

// A process is a child that reads commands from standard input and replies on standard output, one per line. It exits
// at the end of its input.
type process struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	lines  chan string // closed at the end of the output
	stderr tailBuffer
}

// startProcess starts cmd. The caller must call stop.
func startProcess(cmd *exec.Cmd) (*process, error) {
	p := &process{cmd: cmd, lines: make(chan string)}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.stdin, cmd.Stderr = stdin, &p.stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.lines)
		r := bufio.NewReader(stdout)
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			p.lines <- strings.TrimSuffix(line, "\n")
		}
	}()
	return p, nil
}

func (p *process) writeLine(line string) error {
	_, err := io.WriteString(p.stdin, line+"\n")
	return err
}

// readLine returns the child's next line of output.
func (p *process) readLine(timeout time.Duration) (string, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case line, ok := <-p.lines:
		if !ok {
			return "", fmt.Errorf("%s exited unexpectedly: %s", p.cmd.Args[0], p.stderr.String())
		}
		return line, nil
	case <-timer.C:
		return "", fmt.Errorf("%s did not respond within %v: %s", p.cmd.Args[0], timeout, p.stderr.String())
	}
}

// stop closes the child's input and waits for it to exit. It kills the child after exitTimeout.
func (p *process) stop() error {
	_ = p.stdin.Close() // fails only if the child has exited, which Wait reports
	killed := false
	timer := time.NewTimer(exitTimeout)
	defer timer.Stop()
	for open := true; open; {
		select {
		case _, open = <-p.lines: // discard the remaining output
		case <-timer.C:
			killed = true
			_ = p.cmd.Process.Kill() // fails only if the child has just exited
		}
	}
	err := p.cmd.Wait()
	if killed {
		err = errors.Join(err, fmt.Errorf("did not exit within %v", exitTimeout))
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", p.cmd.Args[0], err, p.stderr.String())
	}
	return nil
}

// terminate is like stop, for a child that ignores its input.
func (p *process) terminate() error {
	// Don't use SIGINT: the child ignores it if this process does, as in a script's background job.
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // fails only if the child has exited, which Wait reports
	return p.stop()
}

// A tailBuffer keeps the last tailSize bytes written to it.
type tailBuffer struct {
	mu   sync.Mutex
	data []byte
}

const tailSize = 2000

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, p...)
	if len(t.data) > tailSize {
		t.data = bytes.Clone(t.data[len(t.data)-tailSize:])
	}
	return len(p), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(string(t.data))
}
