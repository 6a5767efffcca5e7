package dynamodb

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A versionClock issues the versions of items. A contender takes over a lock whose version has not
// changed for a TTL, so a version must never come back. Versions therefore sort in the order of
// their creation, and each write requires the item's version to be older than its own: DynamoDB
// rejects a late or duplicated request once the item has moved on.
//
// The order is that of a hybrid logical clock: the wall clock, advanced past every version that this
// client has issued or read. Clock skew can cost a rejected write, but never safety.
type versionClock struct {
	mu   sync.Mutex
	last uint64
}

// A version is versionPrefix, the clock in hexadecimal, random text, "@", and the writer's wall
// clock in milliseconds. A separate attribute for either clock would go stale, because other lock
// clients would not update it.
const (
	versionPrefix = "v" // sorts after UUIDs and base32, the versions of other clients and earlier releases
	clockDigits   = 16
)

// next returns a version that sorts after all that were issued or observed.
func (c *versionClock) next() string {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last+1, uint64(max(now.UnixMicro(), 0)))
	return fmt.Sprintf("%s%0*x%s@%d", versionPrefix, clockDigits, c.last, rand.Text(), now.UnixMilli())
}

// observe advances the clock past a stored version. It ignores versions in other formats.
func (c *versionClock) observe(version string) {
	digits, ok := strings.CutPrefix(version, versionPrefix)
	if !ok || len(digits) < clockDigits {
		return
	}
	seen, err := strconv.ParseUint(digits[:clockDigits], 16, 63) // 63 bits leave room to increment
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.last, seen)
}
