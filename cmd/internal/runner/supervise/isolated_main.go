//go:build unix

package supervise

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// IsolatedMain is the main function of a supervisor process; see [IsolatedArg]. The process must exit when it returns.
func IsolatedMain() error {
	const requestsFD, repliesFD = 3, 4
	syscall.CloseOnExec(requestsFD)
	syscall.CloseOnExec(repliesFD)
	requests, replies := gob.NewDecoder(os.NewFile(requestsFD, "requests")), gob.NewEncoder(os.NewFile(repliesFD, "replies"))
	// The parent decides which signals the command gets. They are not ignored, because the command would inherit that.
	notify(1, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	var start startMessage
	if err := requests.Decode(&start); err != nil {
		return fmt.Errorf("read the command to supervise: %w", err)
	}
	l := &relayedLease{signals: make(chan os.Signal, 16)}
	l.ctx, l.lose = context.WithCancelCause(context.Background())
	l.apply(start.Lease)
	go l.follow(requests) // until the process exits

	if lost := l.ctx.Err() != nil; lost || time.Until(l.Deadline()) <= 0 { // starting this process took too long
		return replies.Encode(statusMessage{Done: true, Lost: true, Expiring: !lost, Code: 128 + int(syscall.SIGKILL)})
	}
	send := func(m statusMessage) { _ = replies.Encode(m) } // fails only if the parent has died, which follow handles
	c := Command{
		Path: start.Path, Dir: start.Dir, Args: start.Args, Env: start.Env, User: start.User,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, DetectBroadcast: start.Broadcast,
		Signals: l.signals, AllProcesses: start.AllProcesses, SignalCommandOnly: start.CommandOnly, Grace: start.Grace, program: start.Program,
		TTL:          func() time.Duration { return l.last.Load().TTL },
		Limit:        func() time.Duration { return l.last.Load().Limit },
		Log:          func(text string) { send(statusMessage{Log: text}) },
		Trace:        func(text string) { send(statusMessage{Trace: text}) },
		OnUnkillable: func(text string) { send(statusMessage{Unkillable: text}) },
	}
	if start.CanExit {
		c.Exit = func(text string) { send(statusMessage{Exit: text}) }
	}
	result, err := Run(l, c)
	status := statusMessage{
		Done: true, Code: result.Code, Lost: result.Lost != nil, Expiring: errors.Is(result.Lost, ErrExpiring), Survived: result.Survived,
	}
	status.Signal, _ = result.Signal.(syscall.Signal)
	if err != nil && !errors.As(err, &status.StartError) {
		return err
	}
	send(status)
	return nil
}

// A relayedLease mirrors the lease that the parent process holds.
type relayedLease struct {
	ctx      context.Context
	lose     context.CancelCauseFunc
	signals  chan os.Signal
	last     atomic.Pointer[leaseMessage]
	deadline atomic.Pointer[time.Time]
}

func (l *relayedLease) Context() context.Context { return l.ctx }
func (l *relayedLease) Deadline() time.Time      { return *l.deadline.Load() }

// follow applies the parent's messages. If the parent dies, the lease is lost without a grace period.
func (l *relayedLease) follow(from *gob.Decoder) {
	for {
		var m leaseMessage
		if err := from.Decode(&m); err != nil {
			l.lose(relayedLoss{"the parent process has exited", time.Now()})
			return
		}
		l.apply(m)
	}
}

func (l *relayedLease) apply(m leaseMessage) {
	now, clock := time.Now(), systemClock() // in this order, a pause between the two shortens the lease
	deadline := now.Add(max(m.Deadline, 0) - clock)
	l.deadline.Store(&deadline)
	l.last.Store(&m)
	if m.Lost != "" {
		loss := relayedLoss{reason: m.Lost}
		if m.StopBy != 0 {
			loss.stopBy = now.Add(m.StopBy - clock)
		}
		l.lose(loss)
	}
	sig := os.Signal(m.Signal)
	if m.Abort {
		sig = Abort
	}
	if sig != syscall.Signal(0) {
		select {
		case l.signals <- sig:
		default: // the command already has plenty of signals pending
		}
	}
}

// A relayedLoss is the reason for the loss of a relayedLease.
type relayedLoss struct {
	reason string
	stopBy time.Time
}

func (e relayedLoss) Error() string     { return e.reason }
func (e relayedLoss) StopBy() time.Time { return e.stopBy }
