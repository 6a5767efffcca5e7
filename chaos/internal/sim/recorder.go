package sim

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A recorder keeps the history of a run in memory.
type recorder struct {
	start time.Time

	mu        sync.Mutex
	last      time.Duration
	events    []history.Event
	lastGrant map[loopKey]time.Duration
	lastCall  map[loopKey]int64        // the operation's number
	lastWork  map[string]history.Event // the latest Working event of each process
	awaited   map[trigger]chan struct{}
	fired     map[string]int // see Outcome.Fired
}

// A loopKey identifies a loop in one process.
type loopKey struct{ proc, loop string }

func newRecorder() *recorder {
	return &recorder{
		start: time.Now(), lastGrant: map[loopKey]time.Duration{}, lastCall: map[loopKey]int64{},
		lastWork: map[string]history.Event{}, awaited: map[trigger]chan struct{}{}, fired: map[string]int{},
	}
}

// Now implements history.Recorder. Many events happen in one simulated instant, so each call adds at least a nanosecond to
// preserve their order.
func (r *recorder) Now() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = max(r.last+1, time.Since(r.start))
	return r.last
}

// Wall implements history.Recorder.
func (r *recorder) Wall() time.Time { return time.Now() }

// Add implements history.Recorder.
func (r *recorder) Add(e history.Event) {
	if e.T == 0 {
		e.T = r.Now()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	switch key := (loopKey{e.Proc, e.Loop}); e.Type {
	case history.Called:
		r.lastCall[key] = e.Op
	case history.Working:
		r.lastWork[e.Proc] = e
	case history.Granted:
		r.lastGrant[key] = e.T
	}
	worker := workerOf(e.Proc)
	if e.Type == history.Breaking && e.Op%4 != 0 { // usually the entry's owner, and sometimes the operator
		worker = workerOf(e.ID)
	}
	if e.Type == history.Evicting {
		worker = workerOf(e.ID)
	}
	for _, t := range []trigger{{e.Type, "", worker}, {e.Type, e.Kind, worker}} {
		if c := r.awaited[t]; c != nil {
			close(c)
			delete(r.awaited, t)
		}
	}
}

// A trigger selects the events that involve a worker.
type trigger struct {
	typ    history.EventType
	kind   string // "" for any
	worker string
}

// workerOf returns the worker of a process, such as w1 for w1.2.
func workerOf(proc string) string {
	worker, _, _ := strings.Cut(proc, ".")
	return worker
}

// next returns a channel that is closed at the next event that t selects.
func (r *recorder) next(t trigger) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.awaited[t] == nil {
		r.awaited[t] = make(chan struct{})
	}
	return r.awaited[t]
}

func (r *recorder) violation(check, format string, args ...any) {
	r.Add(history.Event{Type: history.Violation, Name: check, Err: fmt.Sprintf(format, args...)})
}

// progress returns the time of a loop's last grant, and the number of its last operation.
func (r *recorder) progress(loop loopKey) (granted time.Duration, op int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastGrant[loop], r.lastCall[loop]
}

func (r *recorder) latestWork(proc string) (history.Event, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.lastWork[proc]
	return e, ok
}

// fire records that a fault had an effect.
func (r *recorder) fire(fault string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fired[fault]++
}
