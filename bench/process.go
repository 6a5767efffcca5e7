package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/internal/testing/child"
)

// A process is a child that reads commands from standard input and replies on standard output, one per line. It exits
// at the end of its input.
type process struct {
	*child.Process
	name   string
	lines  chan string // closed at the end of the output
	stderr tailBuffer
}

// startProcess starts cmd. The caller must call stop.
func startProcess(cmd *exec.Cmd) (*process, error) {
	p := &process{name: cmd.Args[0], lines: make(chan string)}
	stdout, childEnd, err := os.Pipe() // cmd.StdoutPipe would discard unread lines when the child exits
	if err != nil {
		return nil, err
	}
	defer childEnd.Close() // the child has its own copy
	cmd.Stdout, cmd.Stderr = childEnd, &p.stderr
	p.Process, err = child.Start(cmd, child.Options{Input: true})
	if err != nil {
		return nil, errors.Join(err, stdout.Close())
	}
	go func() {
		defer close(p.lines)
		defer stdout.Close()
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
	_, err := fmt.Fprintln(p, line)
	return err
}

// readLine returns the child's next line of output.
func (p *process) readLine(timeout time.Duration) (string, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case line, ok := <-p.lines:
		if !ok {
			return "", fmt.Errorf("%s exited unexpectedly: %s", p.name, p.stderr.String())
		}
		return line, nil
	case <-timer.C:
		return "", fmt.Errorf("%s did not respond within %v: %s", p.name, timeout, p.stderr.String())
	}
}

// stop closes the child's input and waits for it to exit. It kills a child that takes too long.
func (p *process) stop() error {
	var discarding sync.WaitGroup
	defer discarding.Wait()
	discarding.Go(func() {
		for range p.lines {
			continue
		}
	})
	p.CloseInput()
	if err := errors.Join(p.AwaitExit(), p.Wait()); err != nil {
		return fmt.Errorf("%s: %w: %s", p.name, err, p.stderr.String())
	}
	return nil
}

// terminate is like stop, for a child that ignores its input.
func (p *process) terminate() error {
	// Don't use SIGINT: the child ignores it if this process does, as in a script's background job.
	_ = p.OS().Signal(syscall.SIGTERM) // fails only if the child has exited, which Wait reports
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
