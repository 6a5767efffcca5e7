package wire

import (
	"sync"
	"sync/atomic"
	"time"
)

// minPingInterval exceeds the renewal interval of short sessions, so that a session that is renewed needs no pings.
const minPingInterval = 3 * time.Second

// PingInterval returns how long a connection with the given session timeout may receive nothing before it sends a
// ping, and how long it then waits for data before it gives up on the server. go-zookeeper waits for two thirds of the
// session timeout, which would stall every request to a paused server for that long.
func PingInterval(timeout time.Duration) time.Duration { return max(minPingInterval, timeout*3/40) }

// A liveness detects a server that has stopped responding on an open connection.
type liveness struct {
	opened time.Time
	readAt atomic.Int64 // when data last arrived, as a time.Duration since opened

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

func (l *liveness) recordRead() { l.readAt.Store(int64(time.Since(l.opened))) }

// lastRead returns when data last arrived, or when the connection was opened if none has.
func (l *liveness) lastRead() time.Time { return l.opened.Add(time.Duration(l.readAt.Load())) }

// start calls ping whenever nothing has arrived for interval, and fail if nothing arrives for another interval. ping may
// block until the connection is closed.
func (l *liveness) start(interval time.Duration, ping, fail func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var pingedAt time.Time
	l.timer = time.AfterFunc(interval, func() {
		l.mu.Lock()
		action, last := func() {}, l.lastRead()
		switch quiet := time.Since(last); {
		case l.stopped:
		case quiet < interval:
			l.timer.Reset(interval - quiet)
		case pingedAt.Before(last):
			action, pingedAt = ping, time.Now()
			l.timer.Reset(interval)
		default:
			action = fail
		}
		l.mu.Unlock()
		action()
	})
}

func (l *liveness) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
	if l.timer != nil {
		l.timer.Stop()
	}
}
