//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// broadcastLag is how much later than this process the watcher may report a SIGTERM that both have received.
const broadcastLag = 250 * time.Millisecond

// A broadcastDetector finds out whether a service manager has sent SIGTERM to every process, and thus to the command. The
// evidence comes from the watcher, which no other sender addresses. A nil broadcastDetector detects nothing.
type broadcastDetector struct {
	own    chan os.Signal // this process's SIGTERM
	pr, pw *os.File       // the watcher writes a byte to pw for each SIGTERM
}

// newBroadcastDetector returns nil on failure.
func newBroadcastDetector() *broadcastDetector {
	pr, pw, err := os.Pipe()
	if err != nil {
		return nil
	}
	return &broadcastDetector{notify(1, syscall.SIGTERM), pr, pw}
}

// output returns the watcher's standard output, or nil.
func (d *broadcastDetector) output() *os.File {
	if d == nil {
		return nil
	}
	return d.pw
}

// detected reports whether both this process and the watcher have received SIGTERM.
func (d *broadcastDetector) detected() bool {
	if d == nil || len(d.own) == 0 || d.pr.SetReadDeadline(time.Now().Add(broadcastLag)) != nil {
		return false
	}
	n, _ := d.pr.Read(make([]byte, 1)) // a timeout means that only this process was signaled
	return n > 0
}

func (d *broadcastDetector) close() {
	if d != nil {
		signal.Stop(d.own)
		_, _ = d.pr.Close(), d.pw.Close() // this process has written nothing
	}
}

// reportBroadcasts is the watcher's side of a broadcastDetector.
func reportBroadcasts() {
	signal.Ignore(syscall.SIGPIPE) // the supervisor may have died
	terminated := notify(1, syscall.SIGTERM)
	go func() { // until the process exits
		for range terminated {
			_, _ = os.Stdout.WriteString("\n")
		}
	}()
}
