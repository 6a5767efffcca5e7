//go:build linux

package worker

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/internal/testing/wallclock"
)

// The shortest stall that is recorded, and how often detectStalls checks for one.
const (
	stallThreshold    = 50 * time.Millisecond
	stallPollInterval = 10 * time.Millisecond
)

// Run runs a worker as a child process of the harness. text is the worker's [Config] as JSON.
//
// A worker shuts down on SIGTERM, or when its standard input is closed. Until then, it accepts these commands, one per line:
//
//	stop       release everything, close the client, check for leaked goroutines and exit
//	keep N     hold the next exclusive lock for N milliseconds, or until it is lost
//	clock N    shift the process's wall clock by N seconds, which may be negative
func Run(text string, stdin io.Reader, newDialer func(Config) Dialer) error {
	var c Config
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}
	clock, err := wallclock.Patch()
	if err != nil && !errors.Is(err, wallclock.ErrUnsupported) {
		return err
	}
	events, err := net.Dial("unix", c.Events)
	if err != nil {
		return err
	}
	defer events.Close()
	log := history.NewLog(events, c.Proc)
	log.Add(history.Event{Type: history.Started, PID: os.Getpid()})
	conn, err := vault.Dial(c.Vault)
	if err != nil {
		return err
	}
	p := New(c, log, vault.NewClient(conn.RoundTrip, log), newDialer(c))
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var stallDetector sync.WaitGroup
	stallDetector.Go(func() { p.detectStalls(ctx) })

	workCtx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	done := make(chan error, 1)
	go func() { done <- p.run(workCtx) }()
	go p.readCommands(stdin, clock, stop)
	err = <-done
	stop()
	cancel()
	stallDetector.Wait()
	_ = conn.Close() // no request is pending
	last := history.Event{Type: history.Stopped}
	if err != nil {
		last.Err = err.Error()
	}
	if leak := goleak.Find(goleak.IgnoreAnyFunction("github.com/lockctl/lockctl/chaos/internal/worker.(*Process).readCommands")); leak != nil {
		last.Leaked = []string{leak.Error()}
	}
	p.log.Add(last)
	return errors.Join(err, log.Err())
}

func (p *Process) run(ctx context.Context) error {
	if err := p.Open(ctx); err != nil {
		return err
	}
	return errors.Join(p.Work(ctx), p.Close())
}

// readCommands executes commands until the input ends or the command is "stop".
func (p *Process) readCommands(stdin io.Reader, clock *wallclock.Clock, stop func()) {
	defer stop()
	lines := bufio.NewScanner(stdin)
	for lines.Scan() {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		switch command {
		case "stop":
			return
		case "keep":
			if ms, err := strconv.ParseInt(argument, 10, 64); err == nil {
				p.nextHold.Store(int64(time.Duration(ms) * time.Millisecond))
			}
		case "clock":
			if seconds, err := strconv.ParseInt(argument, 10, 64); err == nil && clock != nil {
				clock.Shift(time.Duration(seconds) * time.Second)
			}
		}
	}
}

// detectStalls records the periods in which the process was not running.
func (p *Process) detectStalls(ctx context.Context) {
	ticker := time.NewTicker(stallPollInterval)
	defer ticker.Stop()
	last := history.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := history.Now()
		if now-last > stallThreshold {
			p.log.Add(history.Event{T: now, Type: history.Stalled, Since: last})
		}
		last = now
	}
}
