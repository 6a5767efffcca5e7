package recipes

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Many recipes are built on a lockable or a Register. The functions in this file make their errors name the object
// that the caller created instead.

// object describes l as part of its recipe, such as `membership in group "web"`. It returns "" if l is a lock.
func (l *lockable) object() string {
	name, part, _ := strings.Cut(l.queue.Name, driver.PartSeparator)
	switch l.queue.Space {
	case driver.SpaceGroup:
		return fmt.Sprintf("membership in group %q", name)
	case driver.SpaceDoubleBarrier:
		return fmt.Sprintf("entry in double barrier %q", name)
	case driver.SpacePartition:
		return fmt.Sprintf("membership in partition %q", name)
	case driver.SpaceShard:
		return fmt.Sprintf("shard %s of partition %q", part, name)
	case driver.SpaceTurn:
		return fmt.Sprintf("waiting worker's entry in queue %q", name)
	case driver.SpaceClaim:
		return fmt.Sprintf("claim on item %s of queue %q", part, name)
	case driver.SpaceOnce:
		return fmt.Sprintf("key %q of once %q", part, name)
	}
	return ""
}

// describe returns a description of l for error messages.
func (l *lockable) describe() string { return objectOrLock(l.object(), l.name) }

func objectOrLock(object, name string) string {
	if object != "" {
		return object
	}
	return fmt.Sprintf("lock %q", name)
}

// lostError returns the error for a hold or queue entry of l that was lost.
func (l *lockable) lostError(reason Reason, cause error) *LostError {
	return &LostError{Name: l.name, Reason: reason, Err: cause, object: l.object()}
}

// annotate makes a LostError or HeldError name l's object, and returns it. The error must not be shared yet. Other
// errors, including nil, are returned unchanged.
func (l *lockable) annotate(err error) error {
	if err == nil {
		return nil
	}
	if lost := (*LostError)(nil); errors.As(err, &lost) {
		lost.object = l.object()
	} else if held := (*HeldError)(nil); errors.As(err, &held) {
		held.object = l.object()
	}
	return err
}

// describe returns a description of r for error messages.
func (r *Register[T]) describe() string {
	kind := "register"
	switch r.queue.Space {
	case driver.SpaceFreeze:
		return "the list of freezes"
	case driver.SpaceCounter:
		kind = "counter"
	case driver.SpaceBuild:
		kind = "the build number of lock"
	case driver.SpaceLatch:
		kind = "latch"
	case driver.SpaceBarrier:
		kind = "barrier"
	case driver.SpaceRound:
		kind = "double barrier"
	case driver.SpaceLimit:
		kind = "semaphore"
	case driver.SpaceResult, driver.SpaceRecord, driver.SpaceRetention, spaceJournal:
		kind = "once"
	}
	return fmt.Sprintf("%s %q", kind, r.name)
}

// withPrefix adds prefix to err's message, unless the message already starts with it.
func withPrefix(prefix string, err error) error {
	if strings.HasPrefix(err.Error(), prefix) {
		return err
	}
	return fmt.Errorf("%s: %w", prefix, err)
}
