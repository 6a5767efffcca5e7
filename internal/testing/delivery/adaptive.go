package delivery

import (
	"strconv"
	"time"
)

// maxTTLFactor is the ratio of the ends of an adaptive TTL.
const maxTTLFactor = 3

// adaptiveScenarios disturb a renewal that shrinks the TTL. "A cut" then disconnects the subject, so A acquires the lock
// at the store's expiry, by which the subject's deadline must have passed.
var adaptiveScenarios = []scenario{
	{
		// The shrinking renewal arrives after a later one has extended the deadline.
		name:      "shrink the TTL and grow it again",
		script:    "S lock; S ttl 2; S ttl 1; S ttl 3; A cut; A lock; A await; S unlock",
		grants:    "S A",
		ttl:       leaseTTL,
		adaptive:  true,
		faultStep: 3,
	},
	{
		// The store applies the shrinking renewal, but the subject still relies on the previous one.
		name:      "shrink the TTL",
		script:    "S lock; S ttl 3; S ttl 1; A cut; A lock; A await; S unlock",
		grants:    "S A",
		ttl:       leaseTTL,
		adaptive:  true,
		faultStep: 3,
	},
}

// adapt sets the actor's target TTL to a multiple of its shortest, and waits for the next renewal.
func (a *actor) adapt(multiple string) {
	n, err := strconv.Atoi(multiple)
	a.report("ttl "+multiple, err)
	a.client.setTargetTTL(time.Duration(n) * a.run.ttl(a.name))
	a.awaitRenewal()
}

// awaitAcquisition blocks until the actor's current acquisition has ended, or the script has moved on without the actor.
func (a *actor) awaitAcquisition() {
	select {
	case <-a.current.Load().done:
	case <-a.overtaken:
	}
}

func (c *leaseClient) setTargetTTL(ttl time.Duration) {
	c.Client.(interface{ SetTargetTTL(ttl time.Duration) }).SetTargetTTL(ttl)
}

func (c *queueClient) setTargetTTL(ttl time.Duration) { c.SetTargetTTL(ttl) }
