//go:build linux

package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Now returns the machine's monotonic time, which is the same in all processes. It queries the kernel
// directly, so a simulated clock shift does not affect it.
func Now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err) // Linux always has this clock
	}
	return time.Duration(ts.Nano())
}

// A Log is the [Recorder] of a real process. It writes JSON lines, with one Write call per event. It is safe for concurrent use.
type Log struct {
	proc string
	mu   sync.Mutex
	w    io.Writer
	err  error
}

// NewLog returns a log for the process named proc.
func NewLog(w io.Writer, proc string) *Log { return &Log{proc: proc, w: w} }

// Now implements [Recorder].
func (l *Log) Now() time.Duration { return Now() }

// Wall implements [Recorder]. Like [Now], it queries the kernel directly.
func (l *Log) Wall() time.Time {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_REALTIME, &ts); err != nil {
		panic(err) // Linux always has this clock
	}
	return time.Unix(ts.Unix())
}

// Add writes an event. If the event has no timestamp, Add uses the current time.
func (l *Log) Add(e Event) {
	if e.T == 0 {
		e.T = Now() // before blocking on the mutex or on a slow reader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Proc == "" {
		e.Proc = l.proc
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = l.w.Write(append(line, '\n'))
	}
	if l.err == nil {
		l.err = err
	}
}

// Err returns the first error that occurred while writing, if any.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

const maxLineSize = 1 << 20

// Read calls each for every event in r. It ignores an incomplete last line, which a killed process can leave.
func Read(r io.Reader, each func(Event)) error {
	lines := bufio.NewReaderSize(r, 1<<16)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(line) > maxLineSize {
			return fmt.Errorf("history line too long (%d bytes)", len(line))
		}
		var e Event
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("parse history line: %w: %.100q", err, line)
		}
		each(e)
	}
}
