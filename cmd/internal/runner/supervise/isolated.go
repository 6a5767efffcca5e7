//go:build unix

package supervise

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// IsolatedArg is the only argument of a supervisor process. A program that sets Command.Isolated must call
// [IsolatedMain] when it is started with this argument. Change the number with the messages below, because outside Linux,
// an upgrade replaces the executable that a running process starts.
const IsolatedArg = "__supervise2"

// A startMessage is the first message to a supervisor process.
type startMessage struct {
	Path, Dir    string
	Args, Env    []string
	User         *syscall.Credential
	AllProcesses bool
	CommandOnly  bool // Command.SignalCommandOnly
	CanExit      bool // Command.Exit is set
	Grace        time.Duration
	Broadcast    bool   // Command.DetectBroadcast
	Program      string // the parent's process name
	Lease        leaseMessage
}

// A leaseMessage reports the state of the lease to a supervisor process. Its times are readings of systemClock, so a
// delayed message never extends the lease.
type leaseMessage struct {
	Deadline   time.Duration
	TTL, Limit time.Duration
	Lost       string         // the reason, or "" while the lease is held
	StopBy     time.Duration  // see StopBy; 0 if there is no such time
	Signal     syscall.Signal // to forward, or 0
	Abort      bool           // see Abort
}

// A statusMessage comes from a supervisor process. It is either the argument of a callback, or the result.
type statusMessage struct {
	Log, Trace, Unkillable, Exit string

	Done                     bool
	StartError               syscall.Errno
	Code                     int
	Lost, Expiring, Survived bool
	Signal                   syscall.Signal
}

// systemClock reads a monotonic clock that all processes share.
func systemClock() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every supported system has this clock
	return time.Duration(now.Nano())
}

// runIsolated has a supervisor process run the command, and relays the lease and the signals to that process.
func runIsolated(lease Lease, c Command) (Result, error) {
	process, requests, replies, err := startSupervisor(c)
	if err != nil {
		return Result{}, fmt.Errorf("start a supervisor process: %v", err) //nolint:errorlint // it must not match as the command's error
	}
	defer replies.Close()
	done := make(chan struct{})
	var relay sync.WaitGroup
	relay.Go(func() { relayLease(gob.NewEncoder(requests), lease, c, done) })
	status := awaitResult(gob.NewDecoder(replies), c)
	close(done)
	_ = requests.Close() // unblocks the relay
	relay.Wait()
	state, err := process.Wait()
	result := Result{Code: status.Code, Survived: status.Survived}
	switch {
	case err != nil:
		return Result{}, err
	case !status.Done:
		return Result{}, fmt.Errorf("its supervisor process exited unexpectedly (%v)", state)
	case status.StartError != 0:
		return Result{}, &os.PathError{Op: "fork/exec", Path: c.Path, Err: status.StartError}
	case status.Expiring:
		result.Lost = ErrExpiring
	case status.Lost:
		result.Lost = context.Cause(lease.Context())
	}
	if status.Signal != 0 {
		result.Signal = status.Signal
	}
	return result, nil
}

// startSupervisor starts a supervisor process with the command's standard streams. The process gets its own session and
// no other inherited files, so that a command of another user cannot reach the controlling terminal or a credential.
func startSupervisor(c Command) (_ *os.Process, requests, replies *os.File, err error) {
	self, err := ownExecutable()
	if err != nil {
		return nil, nil, nil, err
	}
	in, requests, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, err
	}
	defer in.Close()
	replies, out, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, errors.Join(err, requests.Close())
	}
	defer out.Close()
	process, err := os.StartProcess(self, []string{os.Args[0], IsolatedArg}, &os.ProcAttr{
		Files: append([]*os.File{c.Stdin, c.Stdout, c.Stderr, in, out}, make([]*os.File, inheritedFiles())...),
		Sys:   &syscall.SysProcAttr{Setsid: !c.Auxiliary},
	})
	if err != nil {
		return nil, nil, nil, errors.Join(err, requests.Close(), replies.Close())
	}
	return process, requests, replies, nil
}

// relayLease sends the command, and then the lease's state and the signals until done is closed. A write fails only if
// the supervisor process has exited, which awaitResult detects.
func relayLease(to *gob.Encoder, lease Lease, c Command, done <-chan struct{}) {
	self, _ := readProcess(os.Getpid()) // without a process table, the name is not used
	err := to.Encode(startMessage{
		Path: c.Path, Dir: c.Dir, Args: c.Args, Env: c.Env, User: c.User, AllProcesses: c.AllProcesses, Grace: c.Grace,
		Broadcast:   c.DetectBroadcast,
		CommandOnly: c.SignalCommandOnly, CanExit: c.Exit != nil,
		Program: self.name, Lease: describeLease(lease, c),
	})
	for lost := lease.Context().Done(); err == nil; {
		var sig os.Signal
		select {
		case sig = <-c.Signals:
		case <-lost:
			lost = nil
		case <-time.After(min(max(time.Until(lease.Deadline())/32, minScanInterval), maxScanInterval)): // renewals are not announced
		case <-done:
			return
		}
		m := describeLease(lease, c)
		m.Signal, _ = sig.(syscall.Signal)
		m.Abort = sig == Abort
		err = to.Encode(m)
	}
}

func describeLease(lease Lease, c Command) leaseMessage {
	clock, now := systemClock(), time.Now() // in this order, a pause between the two shortens the lease
	m := leaseMessage{Deadline: clock + timeLeft(lease.Deadline(), now)}
	if cause := context.Cause(lease.Context()); cause != nil {
		m.Lost = cause.Error()
		if stopBy := StopBy(cause); !stopBy.IsZero() {
			m.StopBy = clock + timeLeft(stopBy, now)
		}
	}
	if c.TTL != nil {
		m.TTL = c.TTL()
	}
	if c.Limit != nil {
		m.Limit = c.Limit()
	}
	return m
}

// awaitResult calls c's callbacks until the result arrives. It returns the zero value if the supervisor process dies.
func awaitResult(from *gob.Decoder, c Command) statusMessage {
	reporter := newReporter()
	defer reporter.close()
	for {
		var m statusMessage
		switch err := from.Decode(&m); {
		case err != nil:
			return statusMessage{}
		case m.Done:
			return m
		case m.Exit != "":
			c.Exit(m.Exit)
		case m.Log != "":
			reporter.send(c.Log, m.Log)
		case m.Trace != "":
			reporter.send(c.Trace, m.Trace)
		default:
			reporter.send(c.OnUnkillable, m.Unkillable)
		}
	}
}
