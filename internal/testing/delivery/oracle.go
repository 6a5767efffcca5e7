package delivery

import (
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A mode is how a hold shares its resource.
type mode int

const (
	exclusive mode = iota
	shared
	permit // one of a semaphore's permits
)

// A claim is a hold or a work item that a client was granted.
type claim struct {
	recipes.Held
	actor    string
	resource string // an item's ID, or "" for the lock
	token    uint64 // 0 on a store without fencing tokens

	// Guarded by oracle.mu.
	mode     mode
	released bool
}

// An oracle checks mutual exclusion and fencing token order, based on the grants that the clients received.
type oracle struct {
	mu     sync.Mutex
	claims []*claim
	broken map[string]uint64 // by actor, the token of its last entry that another client tried to break
}

// grant records a new hold, and returns an error if the store should not have granted it.
func (o *oracle) grant(actor string, held recipes.Held, m mode) (*claim, error) {
	c := &claim{Held: held, actor: actor, mode: m}
	if fenced, ok := held.(interface{ Token() uint64 }); ok {
		c.token = fenced.Token()
	}
	if item, ok := held.(claimedItem); ok {
		c.resource = item.ID()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	err := o.checkExclusion(c)
	if err == nil {
		err = o.checkToken(c)
	}
	o.claims = append(o.claims, c)
	return c, err
}

// setMode records an upgrade after it has succeeded, or a downgrade before it is attempted.
func (o *oracle) setMode(c *claim, m mode) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.mode = m
	return o.checkExclusion(c)
}

// release records that the client no longer relies on a hold. It is called before the hold is released.
func (o *oracle) release(c *claim) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.released = true
}

// breaking exempts an entry that is about to be broken from the checks, because its owner may be unreachable and
// unaware of the break.
func (o *oracle) breaking(entry recipes.Entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken == nil {
		o.broken = map[string]uint64{}
	}
	o.broken[entry.Owner.Label] = entry.Token
}

// valid reports whether the claim's owner is entitled to believe that it holds the resource.
func (o *oracle) valid(c *claim) bool {
	if token, ok := o.broken[c.actor]; ok && c.token <= token {
		return false
	}
	return !c.released && c.Context().Err() == nil && time.Now().Before(c.Deadline())
}

func (o *oracle) checkExclusion(c *claim) error {
	if !o.valid(c) {
		return nil
	}
	holders := []string{c.actor}
	for _, other := range o.claims {
		if other == c || sameHold(c, other) || other.resource != c.resource || !o.valid(other) {
			continue
		}
		holders = append(holders, other.actor)
		if c.mode == exclusive || other.mode != c.mode || c.mode == permit && len(holders) > permits {
			return fmt.Errorf("conflicting holders: %v", holders)
		}
	}
	return nil
}

// checkToken requires a token above those of all earlier holds that could not have overlapped with this one.
func (o *oracle) checkToken(c *claim) error {
	if c.token == 0 || !o.valid(c) {
		return nil
	}
	for _, earlier := range o.claims {
		ordered := c.mode == exclusive || earlier.mode == exclusive
		if earlier.resource == c.resource && !sameHold(c, earlier) && (c.token == earlier.token || ordered && c.token < earlier.token) {
			return fmt.Errorf("%s got token %d after %s had token %d", c.actor, c.token, earlier.actor, earlier.token)
		}
	}
	return nil
}

// grants lists the clients in the order in which they got holds.
func (o *oracle) grants() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var actors []string
	for _, c := range o.claims {
		if c.actor != witness {
			actors = append(actors, c.actor)
		}
	}
	return actors
}

// deliveries returns how many times clients have claimed a work item with the given ID.
func (o *oracle) deliveries(item string) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.claims {
		if c.resource == item {
			n++
		}
	}
	return n
}
