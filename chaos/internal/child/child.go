//go:build linux

// Package child runs the long-lived child processes of a chaos run.
package child

import (
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// stopTimeout is how long a process may take to exit after a signal.
const stopTimeout = 15 * time.Second

// A Process is a child that dies with the harness, but does not receive the terminal's Ctrl-C. Writes go to its standard
// input. It is safe for concurrent use.
type Process struct {
	io.Writer
	cmd    *exec.Cmd
	family bool // see StartFamily
	exited chan struct{}
	mu     sync.Mutex // serializes signals
	err    error      // set before exited is closed
}

// Start starts cmd, and sends both of its output streams to output.
func Start(cmd *exec.Cmd, output io.Writer) (*Process, error) { return start(cmd, output, false) }

// StartFamily is like [Start], for a server that forks. Pause, Resume and SIGKILL also apply to the server's children.
func StartFamily(cmd *exec.Cmd, output io.Writer) (*Process, error) { return start(cmd, output, true) }

func start(cmd *exec.Cmd, output io.Writer, family bool) (*Process, error) {
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.Pdeathsig, cmd.SysProcAttr.Setpgid = syscall.SIGKILL, true
	cmd.WaitDelay = time.Second // its own children may keep the output open
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Writer: stdin, cmd: cmd, family: family, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait waits for the process to exit, and returns an error unless its exit code was 0.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Running reports whether the process exists, even if it is paused. p may be nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Pause suspends the process if it is running. p may be nil.
func (p *Process) Pause() error { return p.signal(syscall.SIGSTOP) }

// Resume undoes Pause. p may be nil.
func (p *Process) Resume() error { return p.signal(syscall.SIGCONT) }

func (p *Process) signal(sig syscall.Signal) error {
	if !p.Running() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.family && (sig == syscall.SIGSTOP || sig == syscall.SIGCONT || sig == syscall.SIGKILL) {
		p.signalChildren(sig)
	}
	return p.cmd.Process.Signal(sig)
}

// Stop sends sig to the process if it is running, and calls [Process.AwaitExit]. p may be nil.
func (p *Process) Stop(sig syscall.Signal) error {
	if !p.Running() {
		return nil
	}
	_, _ = p.signal(sig), p.Resume() // it may have just exited
	return p.AwaitExit()
}

// AwaitExit waits for the process to exit. After 15 seconds, it kills the process and returns an error.
func (p *Process) AwaitExit() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(stopTimeout):
		_ = p.signal(syscall.SIGKILL) // it may have just exited
		<-p.exited
		return fmt.Errorf("%s (process %d) did not exit within %v", filepath.Base(p.cmd.Path), p.PID(), stopTimeout)
	}
}
