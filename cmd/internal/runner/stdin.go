package runner

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// UntilEOF returns a context that is canceled with cause when f reaches its end or fails. It discards what it reads.
// The caller must call stop.
func UntilEOF(ctx context.Context, f *os.File, cause error) (_ context.Context, stop func(), err error) {
	wake, waker, err := os.Pipe() // a blocking read cannot be canceled, but a poll can
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	fds := []unix.PollFd{{Fd: descriptor(f), Events: unix.POLLIN}, {Fd: descriptor(wake), Events: unix.POLLIN}}
	var reader sync.WaitGroup
	reader.Go(func() {
		buffer := make([]byte, 4096)
		for {
			n := 0
			_, err := unix.Poll(fds, -1)
			if err == nil && fds[1].Revents != 0 {
				return
			}
			if err == nil {
				n, err = unix.Read(int(fds[0].Fd), buffer)
			}
			if n <= 0 && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.EAGAIN) {
				cancel(cause)
				return
			}
		}
	})
	return ctx, func() {
		_ = waker.Close() // nothing was written
		reader.Wait()
		_ = wake.Close()
		cancel(nil)
	}, nil
}

// descriptor returns the descriptor of an open file. Unlike Fd, it leaves the blocking mode unchanged.
func descriptor(f *os.File) (fd int32) {
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(raw uintptr) { fd = int32(raw) }) // fails only for a closed file
	}
	return fd
}

// interruptedJSON is the event for the first signal under --stdio.
type interruptedJSON struct {
	output.Event
	Signal string `json:"signal"` // the signal's name, such as "SIGTERM"
}

// waitForParent implements WaitForSignal under --stdio, where ctx is canceled when the parent has finished its work. A
// service manager or a terminal signals both processes, so the first signal must not release the lease while the parent is
// still shutting down. A second signal counts as a loss.
func (r *Runner) waitForParent(ctx context.Context, l Lease) (lost error) {
	for signaled := false; ; signaled = true {
		select {
		case sig := <-r.Signals:
			if signaled {
				return &interrupt.Error{Signal: sig}
			}
			name := interrupt.SignalName(sig)
			r.Env.Logf("received %s; keeping %s until standard input closes or another signal arrives", name, l.What)
			// Without a reader, the parent has exited, and standard input closes too.
			_ = output.WriteJSON(r.Env, interruptedJSON{output.NewEvent(r.Conn, r.Name, "interrupted"), name})
		case <-ctx.Done():
			return context.Cause(l.Context()) // the loss may have come first
		case <-l.Context().Done():
			return context.Cause(l.Context())
		}
	}
}

// AwaitParent gives the parent time to stop after it has been told of a loss under --stdio. It returns when standard input
// closes, a signal arrives, or the lease's grace period ends.
func (r *Runner) AwaitParent(ctx context.Context, lost error) {
	if stopBy := supervise.StopBy(lost); r.Stdio && !stopBy.IsZero() {
		ctx, stop := interrupt.OnSignal(ctx, r.Signals)
		defer stop()
		retry.Sleep(ctx, time.Until(stopBy))
	}
}
