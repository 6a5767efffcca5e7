package dynamodb

import (
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/lockctl/lockctl/recipes/driver"
)

// The attributes of an item. All but the last are those of the AWS lock client.
const (
	attrKey      = "key"
	attrOwner    = "ownerName"
	attrLease    = "leaseDuration" // in milliseconds, as a string
	attrVersion  = "recordVersionNumber"
	attrReleased = "isReleased" // "1" when the lock is free, otherwise absent
	attrData     = "data"
	attrToken    = "fencingToken"
)

const releasedValue = "1"

type attributes = map[string]types.AttributeValue

// An item is the stored state of a lock.
type item struct {
	name, owner, version string
	lease                time.Duration // 0 if malformed, in which case the lock never expires
	released             bool
	foreign              bool // another program's item, without an owner or version; blocks the lock forever
	token                uint64
	data                 []byte
}

// foreignItemID is the lease ID that is reported for an item that is not a lock.
const foreignItemID = "foreign-item"

// parseItem parses an item, which another program may have written. It returns false if there is no item.
func parseItem(attrs attributes) (item, bool) {
	text := func(name string) string {
		if s, ok := attrs[name].(*types.AttributeValueMemberS); ok {
			return s.Value
		}
		return ""
	}
	i := item{name: text(attrKey), owner: text(attrOwner), version: text(attrVersion)}
	if i.name == "" {
		return i, false
	}
	i.released = text(attrReleased) == releasedValue
	i.foreign = !i.released && (i.owner == "" || i.version == "")
	if i.foreign {
		return i, true
	}
	i.lease = parseLeaseDuration(text(attrLease))
	if n, ok := attrs[attrToken].(*types.AttributeValueMemberN); ok {
		if token, err := strconv.ParseUint(n.Value, 10, 63); err == nil { // an invalid token stays 0
			i.token = token
		}
	}
	if b, ok := attrs[attrData].(*types.AttributeValueMemberB); ok {
		i.data = b.Value
	}
	return i, true
}

// parseLeaseDuration parses a duration in milliseconds, as the AWS lock client writes it, or with a unit, as dynamolock
// does. It returns 0 if text is malformed.
func parseLeaseDuration(text string) time.Duration {
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil && ms > 0 && ms < int64(maxLease/time.Millisecond) {
		return time.Duration(ms) * time.Millisecond
	}
	if lease, err := time.ParseDuration(text); err == nil && lease > 0 && lease < maxLease {
		return lease
	}
	return 0
}

// maxLease is the longest lease duration that is accepted as valid.
const maxLease = 10 * 365 * 24 * time.Hour

// toLease converts the item to a lease with the given remaining time.
func (i item) toLease(left time.Duration) driver.Lease {
	if i.foreign {
		return driver.Lease{Name: i.name, ID: foreignItemID, Value: []byte("an item that is not a lock"), Left: left}
	}
	return driver.Lease{Name: i.name, ID: i.owner, Token: i.token, Value: i.data, Left: left, Due: i.due()}
}

// heldBy reports whether the lease with the given ID holds the lock.
func (i item) heldBy(id string) bool { return i.owner == id && !i.released && !i.foreign }

// due returns when the lease expires by its holder's clock, or the zero time if the version has no timestamp.
func (i item) due() time.Time {
	_, written, _ := strings.Cut(i.version, "@")
	ms, err := strconv.ParseInt(written, 10, 64)
	if err != nil || i.lease == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).Add(i.lease)
}

// hasLockAttribute reports whether an item has any of a lock's attributes.
func hasLockAttribute(attrs attributes) bool {
	for _, name := range []string{attrOwner, attrLease, attrVersion, attrToken} {
		if _, ok := attrs[name]; ok {
			return true
		}
	}
	return false
}

func text(s string) types.AttributeValue { return &types.AttributeValueMemberS{Value: s} }

func number(n int64) types.AttributeValue {
	return &types.AttributeValueMemberN{Value: strconv.FormatInt(n, 10)}
}

// milliseconds formats ttl in milliseconds. It rounds up, so that waiters never take over early.
func milliseconds(ttl time.Duration) string {
	return strconv.FormatInt(int64((ttl+time.Millisecond-1)/time.Millisecond), 10)
}
