// Package testserver runs a server process for a test. It waits until the server is ready, restarts it on request,
// and stops it when the test ends. If the test fails, it logs the end of the server's output.
package testserver

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

const (
	startTimeout = 3 * time.Minute // kube-apiserver can need over a minute on a busy machine
	stopTimeout  = 20 * time.Second
)

// A Spec describes how to run a server.
type Spec struct {
	// Name identifies the server in messages.
	Name string
	// Command returns a new command for each start of the server.
	Command func() *exec.Cmd
	// Ready returns nil when the server accepts requests.
	Ready func() error
	// Stop is a signal that stops the server promptly without losing acknowledged writes.
	Stop syscall.Signal
	// RepeatStop resends the signal until the server exits, for a server that can refuse to shut down.
	RepeatStop bool
}

// A Server is a running process.
type Server struct {
	spec Spec
	log  string

	cmd    *exec.Cmd
	exited chan struct{} // closed when cmd.Wait has returned
}

// Start starts a server and waits until it is ready. The server stops when the test ends.
func Start(t testing.TB, spec Spec) *Server {
	t.Helper()
	s := New(t, spec)
	s.start(t)
	return s
}

// New is like Start, but leaves the server stopped. Use it with Launch and Await for servers that must start
// concurrently.
func New(t testing.TB, spec Spec) *Server {
	t.Helper()
	s := &Server{spec: spec, log: filepath.Join(t.TempDir(), "log")}
	t.Cleanup(func() {
		s.Stop(t)
		if t.Failed() {
			t.Logf("last output of %s:\n%s", spec.Name, Tail(s.output()))
		}
	})
	return s
}

// Restart stops the server and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Stop(t)
	s.start(t)
}

// Process returns the server's process.
func (s *Server) Process() *os.Process { return s.cmd.Process }

// Tail returns the last lines of a server's log, so that the log does not bury the test's own failure message.
func Tail(log []byte) []byte {
	const lines = 12
	all := bytes.SplitAfter(bytes.TrimRight(log, "\n"), []byte("\n"))
	return bytes.Join(all[max(0, len(all)-lines):], nil)
}

func (s *Server) output() []byte {
	data, err := os.ReadFile(s.log)
	if err != nil {
		return []byte(err.Error())
	}
	return data
}

func (s *Server) start(t testing.TB) {
	t.Helper()
	if err := s.Launch(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := s.Await(ctx, s.spec.Ready); err != nil {
		t.Fatal(err)
	}
}

// Launch starts the process of a stopped server, without waiting until it is ready.
func (s *Server) Launch() error {
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own copy
	cmd, exited := s.spec.Command(), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", s.spec.Name, err)
	}
	s.cmd, s.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // a server that is stopped by a signal reports an error
		close(exited)
	}()
	return nil
}

// Await polls until ready returns nil. It fails if the process exits or ctx is canceled first.
func (s *Server) Await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-s.exited:
			return fmt.Errorf("%s exited unexpectedly:\n%s", s.spec.Name, s.output())
		case <-ctx.Done():
			return fmt.Errorf("%s did not become ready: %w\n%s", s.spec.Name, err, s.output())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Stop signals the process, if it is running, and waits for it to exit.
func (s *Server) Stop(t testing.TB) {
	if s.cmd == nil {
		return
	}
	timeout := time.After(stopTimeout)
	for {
		_ = s.cmd.Process.Signal(s.spec.Stop) // fails if it has already exited
		var repeat <-chan time.Time
		if s.spec.RepeatStop {
			repeat = time.After(200 * time.Millisecond)
		}
		select {
		case <-s.exited:
			return
		case <-repeat:
		case <-timeout:
			t.Errorf("%s did not exit within %v", s.spec.Name, stopTimeout)
			_ = s.cmd.Process.Kill() // fails if it has already exited
			<-s.exited
			return
		}
	}
}

// Find returns the path of the first program that is installed. Each program is a path or a name to look up in PATH.
// If none is installed, Find skips the test, or fails it in CI. Under "go test -short", it always skips the test.
func Find(t testing.TB, programs ...string) string {
	t.Helper()
	tier.Long(t)
	for _, p := range programs {
		if path, err := exec.LookPath(p); err == nil {
			return path
		}
	}
	tier.Missing(t, fmt.Errorf("%s is not installed", filepath.Base(programs[0])))
	return ""
}

// RequireFile returns path if the file exists. Otherwise it skips the test, or fails it in CI.
func RequireFile(t testing.TB, path string) string {
	t.Helper()
	if _, err := os.Stat(path); err != nil {
		tier.Missing(t, err)
	}
	return path
}
