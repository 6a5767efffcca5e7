//go:build linux

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A recorder writes the events of the workers and the harness to the history file. It keeps in memory only what the
// harness needs during the run. Events that a worker sent before it was killed still arrive.
type recorder struct {
	listener net.Listener
	wg       sync.WaitGroup
	changed  chan struct{} // signaled after each event

	mu             sync.Mutex
	file           *os.File
	out            *bufio.Writer
	lastGrant      map[loopKey]time.Duration
	grants         map[loopKey]int
	kindGrants     map[string]int           // number of grants, by kind
	holders        map[string]string        // the process that last acquired and still holds a loop's lock, by loop
	sessions       map[string]string        // the latest session, by process
	longHolds      map[string]chan struct{} // by process; closed when it starts a long hold
	lastServed     map[string]time.Duration // the latest grant to any process, by loop
	longestGap     gap
	stallThreshold time.Duration // stalls of this length or more restart timeouts
	lastStallEnd   time.Duration // the end of the latest such stall
	err            error
	failed         bool // a violation was recorded
}

// A loopKey identifies a loop in one process.
type loopKey struct{ proc, loop string }

// isLease reports whether the loop is a lease client. Those are served in no particular order, so a grant to any process
// counts as progress.
func (k loopKey) isLease() bool { return strings.HasPrefix(k.loop, history.Lease+"/") }

// A gap is a period in which no process was granted anything in a loop.
type gap struct {
	loop   string
	length time.Duration
}

func newRecorder(socket, file string, stallThreshold time.Duration) (*recorder, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the history file (each run needs its own directory): %w", err)
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	r := &recorder{
		listener: listener, file: f, stallThreshold: stallThreshold, out: bufio.NewWriter(f), changed: make(chan struct{}, 1),
		lastGrant: map[loopKey]time.Duration{}, grants: map[loopKey]int{}, kindGrants: map[string]int{}, sessions: map[string]string{},
		longHolds: map[string]chan struct{}{}, holders: map[string]string{}, lastServed: map[string]time.Duration{},
	}
	r.wg.Go(r.accept)
	return r, nil
}

func (r *recorder) accept() {
	for {
		conn, err := r.listener.Accept()
		if err != nil {
			return
		}
		r.wg.Go(func() {
			defer conn.Close()
			if err := history.Read(conn, r.Add); err != nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.err = err
			}
		})
	}
}

// Add records an event. If the event has no timestamp, Add uses the current time.
func (r *recorder) Add(e history.Event) {
	if e.T == 0 {
		e.T = history.Now()
	}
	line, err := json.Marshal(e)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		_, err = r.out.Write(append(line, '\n'))
	}
	if err != nil && r.err == nil {
		r.err = err
	}
	switch key := (loopKey{e.Proc, e.Loop}); e.Type {
	case history.Called:
		r.kindGrants[e.Kind] += 0 // so that belowMinGrants also reports a kind without grants
	case history.Granted:
		r.lastGrant[key] = e.T
		r.grants[key]++
		r.kindGrants[e.Kind]++
		r.holders[e.Loop] = e.Proc
		if last := r.lastServed[e.Loop]; last > 0 && e.T-last > r.longestGap.length && !strings.HasPrefix(e.Name, history.SteadyPrefix) {
			r.longestGap = gap{e.Loop, e.T - last}
		}
		r.lastServed[e.Loop] = e.T
	case history.Lost, history.Release:
		if r.holders[e.Loop] == e.Proc {
			delete(r.holders, e.Loop)
		}
	case history.LongHold:
		if started := r.longHolds[e.Proc]; started != nil {
			close(started)
			delete(r.longHolds, e.Proc)
		}
	case history.Stalled:
		if e.T-e.Since >= r.stallThreshold {
			r.lastStallEnd = max(r.lastStallEnd, e.T)
		}
	case history.Session:
		r.sessions[e.Proc] = e.ID
	case history.Violation:
		r.failed = true
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// note records a note for the report.
func (r *recorder) note(format string, args ...any) {
	r.Add(history.Event{Type: history.Note, Name: fmt.Sprintf(format, args...)})
}

// violation records a violation that the harness detected.
func (r *recorder) violation(check, format string, args ...any) {
	r.Add(history.Event{Type: history.Violation, Name: check, Err: fmt.Sprintf(format, args...)})
}

// stallFreeSince returns since or the end of the latest long worker stall, whichever is later. Timeouts count from that
// time, because sessions expire without any injected fault on a machine that is so busy.
func (r *recorder) stallFreeSince(since time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(since, r.lastStallEnd)
}

// hasFailed reports whether a violation has been recorded.
func (r *recorder) hasFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failed
}

// idleSince returns the loops that have had no grant after the given time.
func (r *recorder) idleSince(loops []loopKey, since time.Duration) []loopKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	var idle []loopKey
	for _, l := range loops {
		last := r.lastGrant[l]
		if l.isLease() {
			last = r.lastServed[l.loop]
		}
		if last <= since {
			idle = append(idle, l)
		}
	}
	return idle
}

// holder returns the process that holds the lock of the named loop, or "".
func (r *recorder) holder(loop string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.holders[loop]
}

// unheld returns the loops whose lock none of the given processes holds.
func (r *recorder) unheld(loops []loopKey) []loopKey {
	return slices.DeleteFunc(slices.Clone(loops), func(l loopKey) bool { return slices.Contains(loops, loopKey{r.holder(l.loop), l.loop}) })
}

// takeLongestGap returns the longest gap that has ended since the previous call.
func (r *recorder) takeLongestGap() gap {
	r.mu.Lock()
	defer r.mu.Unlock()
	longest := r.longestGap
	r.longestGap = gap{}
	return longest
}

// belowMinGrants returns the loops with fewer than perLoop grants, and the kinds with fewer than perKind grants.
func (r *recorder) belowMinGrants(loops []loopKey, perLoop, perKind int) []loopKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lagging []loopKey
	for kind, grants := range r.kindGrants {
		if grants < perKind {
			lagging = append(lagging, loopKey{loop: kind})
		}
	}
	for _, l := range loops {
		if r.grants[l] < perLoop && !l.isLease() {
			lagging = append(lagging, l)
		}
	}
	return lagging
}

// longHoldStarted returns a channel that is closed when the process starts a long hold.
func (r *recorder) longHoldStarted(proc string) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.longHolds[proc] == nil {
		r.longHolds[proc] = make(chan struct{})
	}
	return r.longHolds[proc]
}

// session returns the latest recorded session of a process.
func (r *recorder) session(proc string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sessions[proc]
}

// close waits for the workers' connections to end, and flushes the history file.
func (r *recorder) close() error {
	_ = r.listener.Close()
	r.wg.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.out.Flush()
	if r.err != nil {
		err = r.err
	}
	return errors.Join(err, r.file.Close())
}
