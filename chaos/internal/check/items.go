package check

import "github.com/lockctl/lockctl/chaos/internal/history"

// checkItems checks the work queues. Each item must be delivered at least once, to one worker at a time, and
// acknowledged once. An item that was acknowledged or was never put must not be delivered.
func (c *checker) checkItems() {
	for _, name := range c.names(history.Queue) {
		put := map[string]bool{} // by item ID; true if the put was confirmed
		for _, e := range c.events {
			switch {
			case e.Kind != history.Queue || e.Name != name:
			case e.Type == history.Putting:
				put[e.ID] = false
			case e.Type == history.Put && e.Err == "":
				put[e.ID] = true
			}
		}
		deliveries := map[string][]*op{}
		for _, o := range c.ops {
			// Include workers whose session had ended, because their results count until the item is redelivered.
			if o.kind != history.Queue || o.name != name || o.granted == never {
				continue
			}
			deliveries[o.id] = append(deliveries[o.id], o)
			if _, known := put[o.id]; !known {
				c.violation("items", o.granted, "%v received item %s, which was never put into the queue", o, o.id)
			}
		}
		for id, confirmed := range put {
			c.countCase("items")
			if confirmed && len(deliveries[id]) == 0 {
				c.violation("items", 0, "no worker received item %s of queue %q", id, name)
			}
			c.checkItem(id, deliveries[id], confirmed)
		}
	}
}

// checkItem checks the deliveries of one item. The one that acknowledged it must have the largest token.
func (c *checker) checkItem(id string, deliveries []*op, confirmed bool) {
	var acknowledged *op
	unknown := false
	for i, o := range deliveries {
		if acknowledged != nil && o.token > acknowledged.token {
			c.violation("items", o.granted, "%v received item %s, which %v had already acknowledged", o, id, acknowledged)
		}
		if i > 0 {
			c.checkRedelivery(id, deliveries[i-1], o)
		}
		if o.value != itemAcknowledged {
			continue
		}
		switch {
		case o.releaseErr != "" || o.released == never:
			unknown = true
		case acknowledged != nil:
			c.violation("items", o.released, "item %s was acknowledged twice, by %v and by %v", id, acknowledged, o)
		default:
			acknowledged = o
		}
	}
	if confirmed && len(deliveries) > 0 && acknowledged == nil && !unknown {
		c.violation("items", 0, "item %s was delivered %d times but never acknowledged", id, len(deliveries))
	}
}

const itemAcknowledged = 1 // see worker.Acknowledged

// checkRedelivery checks that two consecutive deliveries don't overlap, and that the token and attempt increase.
func (c *checker) checkRedelivery(id string, earlier, later *op) {
	if c.recordedLate(later) || c.recordedLate(earlier) || c.grantedAfterStep(later) || c.grantedAfterExpiry(later) {
		return
	}
	if c.holdEnd(earlier) > later.granted {
		if c.holdEnd(earlier) > c.caughtUpAt(earlier.key.proc, later.granted) {
			c.violation("items", later.granted, "item %s was delivered to %v while %v was still processing it", id, later, earlier)
		} else {
			c.permitted[earlier] = true
		}
	}
	if later.token <= earlier.token || later.n <= earlier.n {
		c.violation("items", later.granted, "item %s: attempt %d by %v followed attempt %d by %v, but attempts and tokens must increase", id, later.n, later, earlier.n, earlier)
	}
}
