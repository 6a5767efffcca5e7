package check

import (
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// maxWindowGrants is the number of grants in the longest window that checkLimits examines.
const maxWindowGrants = 500

// checkLimits checks that no window contains more tokens than the limiter allows. Tokens are spent at some time between
// the call and the recorded grant, so a window counts only the calls that started and finished within it. There are no
// exceptions: pauses, crashes and clock shifts must not add tokens.
func (c *checker) checkLimits() {
	for _, name := range c.names(history.Limiter) {
		ops := c.grants(name, history.Limiter)
		for i, first := range ops {
			spent := 0
			for _, o := range ops[i:min(i+maxWindowGrants, len(ops))] {
				if o.called < first.called {
					continue
				}
				spent += o.n
				c.countCase("limits")
				window := o.granted - first.called
				if float64(spent) > c.opts.Burst+c.opts.Rate*window.Seconds() {
					c.violation("limits", o.granted, "limiter %q admitted %d tokens in %v, more than burst + rate × window", name, spent, window.Round(time.Microsecond))
					return
				}
			}
		}
	}
}
