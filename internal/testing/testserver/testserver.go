// Package testserver runs server processes for tests, benchmarks and chaos runs. It finds their programs, waits until a
// server is ready, restarts it on request, and stops it when its [Scope] is closed.
//
// The functions that take a Scope return errors. Those that take a test wrap them: they use a scope that ends with the
// test, and fail or skip the test on an error. The packages for individual servers follow the same pattern.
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

	"github.com/lockctl/lockctl/internal/testing/child"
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

// A Server is a server process that can be stopped and started again.
type Server struct {
	spec    Spec
	log     string
	process *child.Process // the latest; nil before the first start
}

// Start starts a server and waits until it is ready.
func (s *Scope) Start(spec Spec) (*Server, error) {
	server, err := s.New(spec)
	if err != nil {
		return nil, err
	}
	return server, server.start()
}

// New is like Start, but leaves the server stopped. Use it with Launch and Await for servers that must start
// concurrently.
func (s *Scope) New(spec Spec) (*Server, error) {
	dir, err := s.Mkdir("output")
	if err != nil {
		return nil, err
	}
	server := &Server{spec: spec, log: filepath.Join(dir, "log")}
	s.servers = append(s.servers, server)
	s.Defer(func() error { return server.StopWith(spec.Stop) })
	return server, nil
}

// Start is like [Scope.Start], for a server that stops when the test ends.
func Start(t testing.TB, spec Spec) *Server {
	t.Helper()
	s, err := NewScope(t).Start(spec)
	Check(t, err)
	return s
}

// New is like [Scope.New], for a server that stops when the test ends.
func New(t testing.TB, spec Spec) *Server {
	t.Helper()
	s, err := NewScope(t).New(spec)
	Check(t, err)
	return s
}

// Restart stops the server and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Stop(t)
	Check(t, s.start())
}

// Process returns the server's process.
func (s *Server) Process() *os.Process { return s.process.OS() }

// Running reports whether the server's process exists, even if it is paused.
func (s *Server) Running() bool { return s.process.Running() }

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

func (s *Server) start() error {
	if err := s.Launch(); err != nil {
		return err
	}
	return s.AwaitReady()
}

// Launch starts the process of a stopped server, without waiting until it is ready.
func (s *Server) Launch() error {
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own copy
	process, err := child.Start(s.spec.Command(), child.Options{Output: log, RepeatStop: s.spec.RepeatStop, StopTimeout: stopTimeout})
	if err != nil {
		return fmt.Errorf("start %s: %w", s.spec.Name, err)
	}
	s.process = process
	return nil
}

// AwaitReady calls Await with the Ready function of the server's Spec, and a timeout that suits a busy machine.
func (s *Server) AwaitReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	return s.Await(ctx, s.spec.Ready)
}

// Await polls until ready returns nil. It fails if the process exits or ctx is canceled first.
func (s *Server) Await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-s.process.Exited():
			return fmt.Errorf("%s exited unexpectedly:\n%s", s.spec.Name, s.output())
		case <-ctx.Done():
			return fmt.Errorf("%s did not become ready: %w\n%s", s.spec.Name, err, s.output())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// StopWith sends sig to the process, if it is running, and waits for it to exit. It returns an error if it had to kill
// the process.
func (s *Server) StopWith(sig syscall.Signal) error {
	if err := s.process.Stop(sig); err != nil {
		return fmt.Errorf("stop %s: %w", s.spec.Name, err)
	}
	return nil
}

// Stop is like StopWith, with the signal of the server's Spec. An error fails the test.
func (s *Server) Stop(t testing.TB) {
	if err := s.StopWith(s.spec.Stop); err != nil {
		t.Error(err)
	}
}
