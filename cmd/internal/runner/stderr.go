package runner

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

const (
	tailSize     = 2 << 10                // bytes
	drainTimeout = 100 * time.Millisecond // limits the wait for final output if a daemon keeps the pipe open
)

// The values of AttemptOptions.StoreOutput.
const (
	StoreErrors = "errors" // standard error of failed attempts, which is their error message
	StoreNone   = "none"
	StoreAll    = "all" // also that of successful attempts, and standard output if it goes to the same file
)

// A StderrTail forwards a command's standard error and retains the end of it. A nil StderrTail retains nothing.
type StderrTail struct {
	pr, pw *os.File // the command writes to pw
	merged bool     // standard output also uses the pipe, to keep the lines of a shared log in order
	done   chan struct{}

	mu   sync.Mutex
	tail []byte
}

// NewStderrTail returns a StderrTail that forwards to stderr. It returns nil if nothing is to be stored, or if stderr
// is a terminal, because programs behave differently when they write to a pipe.
func NewStderrTail(stdout, stderr *os.File, store string) *StderrTail {
	if store == StoreNone || cmdutil.IsTerminal(stderr) {
		return nil
	}
	pr, pw, err := os.Pipe()
	if err != nil {
		return nil // run the command without capturing its output
	}
	t := &StderrTail{pr: pr, pw: pw, merged: store == StoreAll && sameFile(stdout, stderr), done: make(chan struct{})}
	go func() {
		defer close(t.done)
		if _, err := io.Copy(io.MultiWriter(stderr, t), pr); errors.Is(err, os.ErrDeadlineExceeded) { // see Detach
			forwardDetached(pr, stderr)
		}
		_ = pr.Close() // further writes fail instead of blocking
	}()
	return t
}

// forwardDetached starts a process that copies from to to, until all writers have closed from.
func forwardDetached(from, to *os.File) {
	cat := exec.Command("cat") //nolint:noctx // it must outlive lockctl
	cat.Stdin, cat.Stdout, cat.Dir, cat.SysProcAttr = from, to, "/", &syscall.SysProcAttr{Setsid: true}
	if cat.Start() == nil { // an image without cat has no daemons that outlive lockctl
		_ = cat.Process.Release()
	}
}

// Write implements io.Writer.
func (t *StderrTail) Write(data []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tail = append(t.tail, data...)
	t.tail = t.tail[max(0, len(t.tail)-tailSize):]
	return len(data), nil
}

// Files returns the standard output and error to give the command. nil stands for lockctl's own.
func (t *StderrTail) Files() (stdout, stderr *os.File) {
	switch {
	case t == nil:
		return nil, nil
	case t.merged:
		return t.pw, t.pw
	}
	return nil, t.pw
}

// Text returns the end of the command's output, and reports whether all writers have closed the pipe. Call it once,
// after the command has exited.
func (t *StderrTail) Text() (text string, closed bool) {
	if t == nil {
		return "", true
	}
	_ = t.pw.Close()
	select {
	case <-t.done:
		closed = true
	case <-time.After(drainTimeout):
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.tail), closed
}

// Stop stops forwarding, which otherwise continues for as long as any process has the pipe open.
func (t *StderrTail) Stop() {
	_ = t.pr.Close()
	<-t.done
}

// Tails holds the StderrTails whose pipes are still held open by daemons of earlier commands.
type Tails []*StderrTail

// Finish returns the text of a tail whose command has exited, and keeps the tail if its pipe is still open.
func (ts *Tails) Finish(t *StderrTail) string {
	text, closed := t.Text()
	*ts = slices.DeleteFunc(*ts, func(earlier *StderrTail) bool {
		select {
		case <-earlier.done:
			return true
		default:
			return false
		}
	})
	if !closed {
		*ts = append(*ts, t)
	}
	return text
}

// Stop stops all of the tails.
func (ts *Tails) Stop() {
	for _, t := range *ts {
		t.Stop()
	}
}

// Detach is like Stop, but leaves the forwarding to other processes, so that the daemons are not killed by SIGPIPE after
// lockctl has exited.
func (ts *Tails) Detach() {
	for _, t := range *ts {
		if t.pr.SetReadDeadline(time.Now()) != nil {
			t.Stop()
		}
		<-t.done
	}
}

func sameFile(a, b *os.File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
