package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockctl/lockctl/recipes/driver"
)

// No store reports when another client last renewed its session, so a client adds a probe to the other's
// inbox, and the owner removes it. A probe targets no entry, which makes older versions ignore it.

// Probe reports whether the owner of an entry of the named lock responds. An owner that does not is usually
// paused, disconnected or dead, and loses the lock within its TTL. However, it can also be renewing its session through a
// server that sends it no notifications. A holder sees the probe through [Hold.Probed].
//
// Probe waits for ClientOptions.BreakGrace, or 5 s longer on PostgreSQL and MySQL, and costs two commits. It
// returns [errors.ErrUnsupported] for an entry that cannot respond; see [Entry.IsLegacy], [Entry.IsDetached] and
// [Entry.IsDetachedWaiter].
// Other errors are [ErrInvalid], [ErrUnavailable], [ErrLost], [ErrDenied], [ErrClosed] and the context's error.
func (c *Client) Probe(ctx context.Context, name string, entry Entry) (responded bool, err error) {
	if err := validateName(name); err != nil {
		return false, err
	}
	if entry.IsLegacy() || entry.IsDetached() || entry.IsDetachedWaiter() || entry.Session == "" {
		return false, fmt.Errorf("probe %s: %w", entry.who(), errors.ErrUnsupported)
	}
	probe, err := c.enterInbox(ctx, entry.Session, c.newNotice(noticeProbe, name, "", ""))
	if err != nil {
		return false, fmt.Errorf("probe %s: %w", entry.who(), err)
	}
	defer probe.leave()
	s, own := probe.session, probe.snapshot()
	grace, cancel := context.WithTimeout(ctx, c.opts.BreakGrace+s.noticeDelay())
	defer cancel()
	for {
		waitErr := s.queues.Await(grace, own)
		// This read also distinguishes a silent owner from an unreachable backend.
		switch _, err := s.queues.Ahead(ctx, own); {
		case errors.Is(err, driver.ErrGone):
			return true, nil
		case err != nil:
			return false, fmt.Errorf("probe %s: %w", entry.who(), mapError(err))
		case grace.Err() != nil:
			return false, ctx.Err()
		case waitErr != nil:
			return false, fmt.Errorf("probe %s: %w", entry.who(), mapError(waitErr))
		}
	}
}

// answerProbe notifies the holds of the named lock and removes its probes from the inbox, in the background.
func (s *session) answerProbe(name string) {
	s.client.spawn(func() { // after a failure, the sender rightly concludes that this session is in trouble
		entries, _ := s.client.list(s.ctx, driver.Scope{Space: driver.SpaceInbox, Name: s.drv.ID()})
		// Notify after the listing. It can include newer probes, which the watch may skip once they are removed.
		s.notifyProbed(name)
		for _, e := range entries {
			var n notice
			if json.Unmarshal(e.Value, &n) == nil && n.Kind == noticeProbe && n.Lock == name {
				if err := s.drv.Leave(s.ctx, e); errors.Is(err, driver.ErrDenied) {
					s.client.warn(s.ctx, slog.LevelWarn, "cannot answer a probe",
						fmt.Errorf("lock %q: this client appears unresponsive, because it cannot write to its inbox: %w", name, mapError(err)))
				}
			}
		}
	})
}

// notifyProbed signals [Hold.Probed] for the session's holds of the named lock.
func (s *session) notifyProbed(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, qe := range s.entries[driver.Queue{Space: driver.SpaceLock, Name: name}] {
		if h := qe.hold; h != nil {
			select {
			case h.noticesLocked().probes <- struct{}{}:
			default:
			}
		}
	}
}

// Probed returns a channel that receives a value after another client has called [Client.Probe] for the lock.
// It is intended for recipes in other packages, whose holders then reread state that they do not watch. The
// channel buffers one value and is never closed.
func (h *Hold) Probed() <-chan struct{} {
	s := h.entry.session
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.noticesLocked().probes
}
