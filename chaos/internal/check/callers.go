package check

import (
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkCallerOrder checks that a caller of the lock API overtakes no detached waiter that was stored before its first request.
func (c *checker) checkCallerOrder() {
	for _, waiter := range c.events {
		if waiter.Type != history.Queued {
			continue
		}
		c.countCase("order")
		own := c.byKey[opKey{waiter.Proc, waiter.Op}]
		until := min(waiter.T, own.granted, own.failed) // a duplicate of the entry can outlast the wait
		for _, o := range c.ops {
			if o.isCaller() && o.name == waiter.Name && waiter.Since < o.called && o.granted < until {
				c.violation("order", o.granted, "%v overtook the waiter %q, which had waited %v longer", o, waiter.ID, o.called-waiter.Since)
			}
		}
	}
}

func (o *op) isCaller() bool { return o.via == history.ViaPoll || o.via == history.ViaBlockingRequest }

// checkFinalReleases checks that no hold has an ID after its caller's last release has succeeded.
func (c *checker) checkFinalReleases() {
	retired := map[string]time.Duration{}
	for _, e := range c.events {
		switch at, ok := retired[e.ID]; {
		case e.Type == history.Retired:
			c.countCase("final")
			retired[e.ID] = e.T
		case e.Type == history.Stored && ok:
			c.violation("final", e.T, "the ID %q held lock %q %v after its release had succeeded", e.ID, e.Name, e.T-at)
		}
	}
}
