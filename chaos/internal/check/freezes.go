//go:build linux

package check

import (
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkFreezes checks that no lock is granted between the return of a freeze and the start of its removal. A process can
// be paused between a grant and its record, so only grants that must have happened after the freeze count: the request
// started after it, or the previous holder of a mutex started its release after it.
func (c *checker) checkFreezes() {
	frozenAt := map[string]time.Duration{}
	var windows []span
	for _, e := range c.events {
		switch from, frozen := frozenAt[e.Name]; {
		case e.Type == history.Frozen:
			frozenAt[e.Name] = e.T
		case e.Type == history.Unfreezing && frozen:
			windows = append(windows, span{from, e.T})
			delete(frozenAt, e.Name)
			c.countCase("freeze")
		}
	}
	for _, kind := range []string{history.Mutex, history.Semaphore} {
		for _, name := range c.names(kind) {
			if strings.HasPrefix(name, history.FrozenPrefix) {
				c.checkFrozenGrants(c.grants(name, kind), windows)
			}
		}
	}
}

func (c *checker) checkFrozenGrants(grants []*op, windows []span) {
	for i, o := range grants {
		earliest := o.called
		if i > 0 && o.kind == history.Mutex {
			if p := grants[i-1]; p.token < o.token && p.release < o.granted && p.released != never && p.releaseErr == "" {
				earliest = max(earliest, p.release)
			}
		}
		for _, w := range windows {
			if w.from < earliest && o.granted < w.to {
				c.violation("freeze", o.granted, "%v was granted %v after a freeze had taken effect", o, o.granted-w.from)
				break
			}
		}
	}
}

// countSearches counts the searches for deadlocks that had several nested waits to consider. The workers report the
// violations themselves.
func (c *checker) countSearches() {
	for _, e := range c.events {
		if e.Type == history.Searched && e.N > 1 {
			c.countCase("deadlock")
		}
	}
}
