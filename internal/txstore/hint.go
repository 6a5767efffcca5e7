package txstore

import (
	"context"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Hint announces a change on the Topic of its queue. It is one of the following prefixes and, except for Added, the ID
// of an entry or the previous Version of a register in decimal.
type Hint string

// The prefixes of a Hint.
const (
	Added   Hint = "+" // an entry or register was created, or an entry joined a lease
	Updated Hint = "~" // an entry has a new value
	Removed Hint = "-" // an entry was removed, or a register was replaced or deleted
)

// Progress is the Hint for items that were claimed or acknowledged. Idle workers ignore it.
const Progress Hint = "="

// Topic returns the topic for the hints about a queue with the given name: the name of its object, in any space.
func Topic(name string) string {
	object, _, _ := strings.Cut(name, driver.PartSeparator)
	return object
}

// A Notifier delivers hints. It must be safe for concurrent use, and should use one connection for all topics.
type Notifier interface {
	// Listen subscribes to a topic, calls ready once no later hint can be missed, and then calls deliver for each hint.
	// Neither function blocks. Listen returns when ctx is done or hints may have been lost. A topic has at most one call
	// at a time, apart from calls that were canceled.
	Listen(ctx context.Context, topic string, ready func(), deliver func(Hint)) error
}

// hinted reports whether changes in a space are announced at all. The exceptions are written often, and no recipe waits for them.
func hinted(space string) bool {
	return space != driver.SpaceRate && space != driver.SpaceRefused && space != driver.SpaceRecord
}

// throttled reports whether a busy client may omit the hints for any change in a space. Elsewhere it omits only those for
// new entries, which no Await depends on.
func throttled(space string) bool { return space == driver.SpaceItem || space == driver.SpaceClaim }

// topicOf returns the topic that covers a scope, or "" if there is none.
func topicOf(scope driver.Scope) string {
	if scope.Prefix && !strings.Contains(scope.Name, driver.PartSeparator) || scope.Space == "" || !hinted(scope.Space) {
		return ""
	}
	return Topic(scope.Name)
}
