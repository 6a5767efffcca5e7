package runner

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
)

const (
	tailSize     = 2 << 10                // bytes
	drainTimeout = 100 * time.Millisecond // to wait for what was written last, where a daemon goes on writing
)

// A StderrTail forwards a command's standard error and retains the end of it. A nil StderrTail retains nothing.
type StderrTail struct {
	in, command *os.File // the ends of a pipe
	both        bool     // standard output goes the same way, or lines would change places in a log that has both
	over        chan struct{}

	mu   sync.Mutex
	kept []byte
}

// NewStderrTail returns a StderrTail that forwards to stderr. It returns nil if stderr is a terminal, because programs
// behave differently when they write to a pipe.
func NewStderrTail(stdout, stderr *os.File) *StderrTail {
	if cmdutil.IsTerminal(stderr) {
		return nil
	}
	in, command, err := os.Pipe()
	if err != nil {
		return nil // the command matters more
	}
	e := &StderrTail{in: in, command: command, both: sameFile(stdout, stderr), over: make(chan struct{})}
	go func() {
		defer close(e.over)
		_, _ = io.Copy(io.MultiWriter(stderr, e), in)
		_ = in.Close() // whoever writes more learns that nobody reads it
	}()
	return e
}

// Write implements io.Writer.
func (e *StderrTail) Write(data []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.kept = append(e.kept, data...)
	e.kept = e.kept[max(0, len(e.kept)-tailSize):]
	return len(data), nil
}

// Files returns the standard output and error to give the command. nil stands for lockctl's own.
func (e *StderrTail) Files() (stdout, stderr *os.File) {
	switch {
	case e == nil:
		return nil, nil
	case e.both:
		return e.command, e.command
	}
	return nil, e.command
}

// Text returns the end of the command's output, and reports whether all writers have closed the pipe. Call it once,
// after the command has exited.
func (e *StderrTail) Text() (text string, over bool) {
	if e == nil {
		return "", true
	}
	_ = e.command.Close()
	select {
	case <-e.over:
		over = true
	case <-time.After(drainTimeout):
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return string(e.kept), over
}

// Stop stops forwarding, which otherwise continues for as long as any process has the pipe open.
func (e *StderrTail) Stop() {
	_ = e.in.Close()
	<-e.over
}

func sameFile(a, b *os.File) bool {
	one, err := a.Stat()
	other, alsoErr := b.Stat()
	return err == nil && alsoErr == nil && os.SameFile(one, other)
}
