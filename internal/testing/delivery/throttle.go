package delivery

import (
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"time"
)

const (
	// minRuns is how many runs proceed however busy the machine is.
	minRuns = 3
	// loadInterval is the time between two checks of the load. It lets the previous run's load appear first.
	loadInterval = 10 * time.Millisecond
)

// A throttle limits the concurrent runs, which "go test -parallel" does not count. Some runs wait for a TTL, and others
// keep a CPU busy. A fixed limit that suits the former lets the latter starve other tests until their leases expire, so
// more runs start only while a CPU is idle.
type throttle struct {
	turn   chan struct{} // a FIFO mutex for enter
	active chan struct{} // a semaphore
	busy   func() bool
}

func newThrottle(maxRuns int, busy func() bool) *throttle {
	return &throttle{turn: make(chan struct{}, 1), active: make(chan struct{}, maxRuns), busy: busy}
}

// enter blocks until a run may start. The caller must call leave afterward.
func (t *throttle) enter() {
	t.turn <- struct{}{}
	defer func() { <-t.turn }()
	t.active <- struct{}{}
	for len(t.active) > minRuns {
		time.Sleep(loadInterval)
		if !t.busy() {
			return
		}
	}
}

func (t *throttle) leave() { <-t.active }

// cpusBusy reports whether a goroutine is waiting for a CPU or, on Linux, a thread of any process is.
func cpusBusy() bool {
	waiting := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(waiting)
	if waiting[0].Value.Uint64() > 0 {
		return true
	}
	loadavg, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return false // not Linux
	}
	var average float64
	var runnable int // includes the running threads, such as this one
	_, err = fmt.Sscanf(string(loadavg), "%f %f %f %d/", &average, &average, &average, &runnable)
	return err == nil && runnable > runtime.NumCPU()
}
