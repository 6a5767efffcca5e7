package problems

import (
	"fmt"

	"github.com/lockctl/lockctl/internal/text/errorclass"
	"github.com/lockctl/lockctl/recipes"
)

// findDeadLetters evaluates DeadLetters.
func (r Rule) findDeadLetters(s recipes.QueueState) (finding, bool) {
	first := len(s.Items)
	for first > 0 && s.Items[first-1].Dead != "" { // dead letters sort last
		first--
	}
	dead := s.Items[first:]
	total := len(dead) + s.Omitted[recipes.ItemDead]
	return finding{text: func() string { return describeDeadLetters(dead, total) }}, len(dead) > 0 && total >= r.AtLeast
}

// describeDeadLetters counts dead letters and gives their most common reason. dead may be a sample of the total.
func describeDeadLetters(dead []*recipes.ItemInfo, total int) string {
	reason, n := commonReason(dead)
	if total > len(dead) {
		return fmt.Sprintf("%s; most common reason (%d of the first %d): %s", pluralize(total, "dead letter"), n, len(dead), clip(reason))
	}
	if n == len(dead) {
		return fmt.Sprintf("%s; reason: %s", pluralize(n, "dead letter"), clip(reason))
	}
	return fmt.Sprintf("%s; most common reason (%d of %d): %s", pluralize(len(dead), "dead letter"), n, len(dead), clip(reason))
}

// commonReason returns the largest group of similar reasons and its size. It replaces the parts in which they differ
// with "…". A tie goes to the group whose last item is last in the queue.
func commonReason(dead []*recipes.ItemInfo) (reason string, n int) {
	type group struct {
		reason string
		size   int
	}
	byClass, byReason, largest := map[string]*group{}, map[string]*group{}, &group{}
	for _, item := range dead {
		reason := reasonOf(item)
		g := byReason[reason]
		if g == nil {
			class := errorclass.Of(reason)
			if g = byClass[class]; g == nil {
				g = &group{reason: reason}
			} else {
				g.reason = class
			}
			byClass[class], byReason[reason] = g, g
		}
		g.size++
		if g.size >= largest.size {
			largest = g
		}
	}
	return largest.reason, largest.size
}

// reasonOf returns why an item is a dead letter. LastError is more specific than Dead, because it includes the last line
// of the output, but it can be from an earlier attempt unless Dead reports a failure.
func reasonOf(item *recipes.ItemInfo) string {
	if item.LastError != "" && item.WithoutError().Dead != item.Dead {
		return item.LastError
	}
	return item.Dead
}
