// Package child supervises the long-lived child processes of tests, benchmarks and chaos runs.
package child

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	defaultStopTimeout = 15 * time.Second
	repeatInterval     = 200 * time.Millisecond
)

// Options configure a [Process].
type Options struct {
	// Output, unless it is nil, receives both of the process's output streams.
	Output io.Writer
	// Input connects the process's standard input to [Process.Write].
	Input bool
	// OwnGroup gives the process its own process group, so that it does not receive the terminal's Ctrl-C.
	OwnGroup bool
	// Family applies Pause, Resume and SIGKILL to the process's children too, for a server that forks. It requires Linux.
	Family bool
	// RepeatStop makes Stop resend its signal until the process exits, for a server that can refuse to shut down.
	RepeatStop bool
	// StopTimeout is how long the process may take to exit before it is killed. The default is 15 seconds.
	StopTimeout time.Duration
}

// A Process is a started child. On Linux, the kernel kills it if this process dies. It is safe for concurrent use.
type Process struct {
	cmd     *exec.Cmd
	options Options
	input   io.WriteCloser // nil without Options.Input
	exited  chan struct{}
	mu      sync.Mutex // serializes signals
	err     error      // set before exited is closed
}

// Start starts cmd.
func Start(cmd *exec.Cmd, o Options) (_ *Process, err error) {
	o.StopTimeout = cmp.Or(o.StopTimeout, defaultStopTimeout)
	p := &Process{cmd: cmd, options: o, exited: make(chan struct{})}
	if o.Output != nil {
		cmd.Stdout, cmd.Stderr = o.Output, o.Output
	}
	if o.Input {
		p.input, err = cmd.StdinPipe()
		if err != nil {
			return nil, err
		}
	}
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	if o.OwnGroup {
		cmd.SysProcAttr.Setpgid = true
	}
	DieWithParent(cmd.SysProcAttr)
	cmd.WaitDelay = time.Second // its own children may keep the output open
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// Write writes to the process's standard input. It requires Options.Input.
func (p *Process) Write(data []byte) (int, error) { return p.input.Write(data) }

// CloseInput closes the process's standard input. It requires Options.Input.
func (p *Process) CloseInput() { _ = p.input.Close() } // fails only if the process has exited

// OS returns the operating system's process.
func (p *Process) OS() *os.Process { return p.cmd.Process }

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
	if p.options.Family && (sig == syscall.SIGSTOP || sig == syscall.SIGCONT || sig == syscall.SIGKILL) {
		p.signalChildren(sig)
	}
	return p.cmd.Process.Signal(sig)
}

// Stop sends sig to the process if it is running, even if it is paused, and waits as [Process.AwaitExit] does. p may be nil.
func (p *Process) Stop(sig syscall.Signal) error {
	if !p.Running() {
		return nil
	}
	_, _ = p.signal(sig), p.Resume() // it may have just exited
	if p.options.RepeatStop {
		return p.awaitExit(time.Tick(repeatInterval), sig)
	}
	return p.AwaitExit()
}

// AwaitExit waits for the process to exit. After Options.StopTimeout, it kills the process and returns an error.
func (p *Process) AwaitExit() error { return p.awaitExit(nil, 0) }

// awaitExit is like AwaitExit, but also sends sig at each tick of repeat.
func (p *Process) awaitExit(repeat <-chan time.Time, sig syscall.Signal) error {
	timeout := time.After(p.options.StopTimeout)
	for {
		select {
		case <-p.exited:
			return nil
		case <-repeat:
			_ = p.signal(sig) // it may have just exited
		case <-timeout:
			_ = p.signal(syscall.SIGKILL) // likewise
			<-p.exited
			return fmt.Errorf("%s (process %d) did not exit within %v", filepath.Base(p.cmd.Path), p.PID(), p.options.StopTimeout)
		}
	}
}
