package check

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// resetTime is how long a job's reset may take.
const resetTime = 10 * time.Second

// checkTicks checks that each tick starts at most once, unless the job was reset in between.
func (c *checker) checkTicks() {
	for _, name := range c.names(history.Job) {
		first := map[string]*op{}
		for _, o := range c.ops {
			if o.kind != history.Job || o.name != name || o.granted == never {
				continue
			}
			c.countCase("ticks")
			other := first[o.id]
			first[o.id] = o
			if other != nil && !slices.ContainsFunc(c.resets[name], func(at time.Duration) bool {
				return at > other.granted-resetTime && at < o.granted
			}) {
				c.violation("ticks", o.granted, "%v ran tick %s, which %v had already run", o, o.id, other)
			}
		}
	}
}
