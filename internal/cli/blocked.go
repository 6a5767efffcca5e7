package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// On coordination stores, a recipes.HeldError names the caller's predecessor, which may be another waiter. The
// functions in this file read the lock once more after a failed acquisition, so that the message names the holder.

const (
	holderTimeout = time.Second // bounds that read
	listedOwners  = 3           // further owners are only counted
)

// asHeld returns the HeldError in err, or nil.
func asHeld(err error) (held *recipes.HeldError) {
	if errors.As(err, &held) {
		return held
	}
	return nil
}

// explainHeld returns the error for a hold command that failed with err after being blocked as held describes.
func (s *session) explainHeld(ctx context.Context, o holdOptions, held *recipes.HeldError, err error) error {
	late := errors.As(err, new(contended))
	// An exclusive --try reads the first entry, so its error already names a holder.
	tried := o.try && (o.shared || o.semaphore)
	if !late && !tried {
		return err
	}
	text := s.blockerText(held, "held")
	if o.path == "" { // a lock at a custom path cannot be inspected
		if lock, ok := s.reread(ctx, held.Name); ok {
			text = holdersText(lock)
		}
	}
	if tried || len(o.names) > 1 {
		text = fmt.Sprintf("lock %q is %s", held.Name, text)
	}
	if tried {
		return &exit{exitNotAcquired, contended{errors.New(text)}}
	}
	return s.timedOut(o.what(), text)
}

// leaderText names the leader for a candidate that was blocked as held describes.
func (s *session) leaderText(ctx context.Context, held *recipes.HeldError) string {
	lock, ok := s.reread(ctx, held.Name)
	if !ok {
		return s.blockerText(held, "led")
	}
	if leader, ok := election.LeaderOf(lock); ok {
		return "led by " + leader.Owner.String()
	}
	return holdersText(lock)
}

func (s *session) timedOut(what, blocker string) error {
	return &exit{exitNotAcquired, contended{fmt.Errorf("%s: timed out after %v; %s", what, s.timeout, blocker)}}
}

// reread returns the lock without this session's entries, which are removed in the background. It reports false if
// the read is unnecessary, fails, or finds no holder.
func (s *session) reread(ctx context.Context, name string) (lock recipes.Object, ok bool) {
	if s.client == nil || s.quiet {
		return lock, false
	}
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	lock, err := s.service.Inspect(ctx, name)
	if err != nil {
		return lock, false
	}
	own := func(e recipes.Entry) bool { return e.Session == s.client.SessionID() }
	lock.Holding = len(slices.DeleteFunc(slices.Clone(lock.Holders()), own))
	lock.Entries = slices.DeleteFunc(slices.Clone(lock.Entries), own)
	return lock, lock.Holding > 0
}

// blockerText describes the owner in held without claiming more than is known. Lease stores have no wait queue, so
// that owner is always the holder.
func (s *session) blockerText(held *recipes.HeldError, verb string) string {
	if s.client == nil {
		return verb + " by " + held.Who()
	}
	return "blocked by " + held.Who() + " (a holder or an earlier waiter)"
}

// holdersText names the holders of a lock and counts its waiters.
func holdersText(lock recipes.Object) string {
	text := "held by " + listOwners(lock.Holders())
	if n := len(lock.Waiters()); n > 0 {
		text += ", with " + count(n, "waiter") + " in the queue"
	}
	return text
}

// listOwners lists the owners of one or more entries: "a", "a and b" or "a, b, c and 2 others".
func listOwners(entries []recipes.Entry) string {
	var names []string
	for _, e := range entries[:min(len(entries), listedOwners)] {
		names = append(names, who(e))
	}
	if more := len(entries) - len(names); more > 0 {
		names = append(names, count(more, "other"))
	}
	return joinWords(names, "and")
}

// joinWords joins one or more words as in "a, b and c".
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}
