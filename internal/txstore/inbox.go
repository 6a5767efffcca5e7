package txstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Every client that has used a lock watches its inbox, so that watch must cost nothing while the client is idle. It reads
// the inbox only when a renewal or a hint shows that there is something to read.

// noticeDelay is the longest time between two checks of an inbox. It exceeds the default interval between renewals.
const noticeDelay = 5 * time.Second

// An inbox passes the results of renewals to the watch of a session's inbox.
type inbox struct {
	occupied atomic.Bool
	renewed  <-chan struct{}
	signal   func()
}

func (i *inbox) report(occupied bool) {
	i.occupied.Store(occupied)
	i.signal()
}

func (s *session) NoticeDelay() time.Duration {
	if s.store.backend.WatchInbox {
		return 0
	}
	return noticeDelay
}

// inboxOwner returns the open session if scope is a lazy watch of its inbox, and otherwise nil.
func (s *Store) inboxOwner(scope driver.Scope) *session {
	if !scope.Lazy || scope.Prefix || scope.Space != driver.SpaceInbox {
		return nil
	}
	return s.openSession(scope.Name)
}

// watchInbox implements Watch for the session's inbox. It reports each state as a snapshot, because an inbox is tiny.
func (s *session) watchInbox(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	hinted, wake := signal()
	if s.store.backend.WatchInbox {
		sub := &subscriber{topic: s.id, changed: wake, missed: wake}
		s.store.hub.subscribe(sub)
		defer s.store.hub.unsubscribe(sub)
	}
	var known []driver.Entry
	for {
		sink(driver.Event{Type: driver.Reset})
		for _, e := range known {
			sink(driver.Event{Type: driver.Put, Entry: e})
		}
		sink(driver.Event{Type: driver.Synced})
		for changed := false; !changed; {
			if err := s.awaitInbox(ctx, hinted, len(known) > 0); err != nil {
				return err
			}
			s.removeDelivered(ctx, known)
			entries, err := s.store.List(ctx, scope)
			if isPermanent(err) {
				return err
			}
			// After another error, the next renewal prompts a new attempt, or the session is lost.
			if changed = err == nil && !slices.EqualFunc(entries, known, func(a, b driver.Entry) bool { return a.ID == b.ID }); changed {
				known = entries
			}
		}
	}
}

func (s *session) Deliver(ctx context.Context, session string, value []byte) error {
	request := Enter{Session: session, Lane: deliveryLane, Queue: driver.Queue{Space: driver.SpaceInbox, Name: session}, Value: value}
	// All senders share the lane, so its numbers come from the clock. Another sender's may be ahead.
	for skew := time.Duration(0); ; skew = max(time.Millisecond, 4*skew) {
		request.Sequence = uint64(time.Now().Add(skew).UnixMicro())
		id, _ := s.newEntryID()
		request.ID = deliveredPrefix + id
		err := s.store.resend(ctx, func(ctx context.Context) error {
			_, err := s.store.ops.Enter(ctx, request)
			return err
		})
		switch {
		case errors.Is(err, driver.ErrSessionOver):
			return nil
		case !errors.Is(err, ErrDuplicate) || skew > maxSkew:
			return err
		}
	}
}

// deliveredPrefix keeps a notice that a session delivers to itself from looking like one of its own entries.
const deliveredPrefix = "to-"

// maxSkew is how far Deliver assumes that clocks can differ.
const maxSkew = 365 * 24 * time.Hour

// removeDelivered removes those of the reported entries that came from Deliver. After a failure, the next read tries again.
func (s *session) removeDelivered(ctx context.Context, reported []driver.Entry) {
	for _, e := range reported {
		if e.Session == s.id && !strings.HasPrefix(e.ID, s.id) {
			_ = s.Leave(ctx, e)
		}
	}
}

// awaitInbox blocks until the inbox is worth reading. occupied means that it had entries at the last read.
func (s *session) awaitInbox(ctx context.Context, hinted <-chan struct{}, occupied bool) error {
	for {
		var poll <-chan time.Time
		switch {
		case s.store.backend.WatchInbox && !s.store.hub.isLive(s.id):
			poll = time.After(s.store.poll)
		case !s.store.backend.WatchInbox && time.Duration(s.lastTTL.Load())/4 > noticeDelay: // renewals may be too rare
			poll = time.After(noticeDelay)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-hinted:
			return nil
		case <-poll:
			return nil
		case <-s.inbox.renewed:
			if occupied || s.inbox.occupied.Load() {
				return nil
			}
		}
	}
}
