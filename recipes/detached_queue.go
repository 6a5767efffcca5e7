package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A queuedHold is the storedHold for an entry of a wait queue. Work announces itself in the inbox of the entry's session.
type queuedHold struct {
	client *Client
	key    HoldKey
}

// sealSequence keeps a renewal from replacing a seal in a store that does not compare versions.
const sealSequence = 1e12 - 1

func (h queuedHold) queue() driver.Queue {
	return driver.Queue{Space: driver.SpaceLock, Name: h.key.name}
}

func (h queuedHold) find(ctx context.Context, ttl time.Duration) (driver.Entry, error) {
	// An entry whose joint lease was broken can get a new token, and still blocks the queue. A key has no token if the reply
	// to CreateEntry was lost.
	store, anyToken := h.client.store, h.client.bridge != nil || h.key.token == 0
	if store.finder == nil {
		return h.search(ctx, anyToken)
	}
	e, err := store.finder.FindEntry(ctx, h.queue(), h.key.id, withDrift(ttl))
	if err != nil {
		return e, err
	}
	if meta, _ := decodeMeta(e.Value); !h.key.own && meta.Expires.Before(time.Now()) && store.reap(ctx, &e) {
		return e, driver.ErrGone
	}
	return pickEntry([]driver.Entry{e}, h.key, anyToken)
}

// search first reads the front of the queue, because a hold is almost always there and its queue can be long.
func (h queuedHold) search(ctx context.Context, anyToken bool) (e driver.Entry, err error) {
	scope := driver.Scope{Space: driver.SpaceLock, Name: h.key.name, First: true, ID: h.key.id}
	for ; ; scope.First, scope.ID = false, "" {
		entries, err := h.client.reader.List(ctx, scope)
		if err != nil {
			return e, err
		}
		if e, err = pickEntry(entries, h.key, anyToken); err == nil || !scope.First {
			return e, err
		}
	}
}

func (h queuedHold) write(ctx context.Context, e driver.Entry, meta entryMeta, ttl time.Duration) error {
	detacher, bridged := h.client.store.detacher, h.client.bridge != nil
	switch {
	case firstToken(e) == h.key.token:
	case bridged: // the hold was interrupted, even if a late request has rejoined the lease
		// This removes an entry that has no lease, and cannot shorten one that has.
		return cmp.Or(detacher.Extend(ctx, e, e.Value, MinDetachedDuration, 0), driver.ErrGone)
	default:
		return driver.ErrGone
	}
	if bridged { // after a shorter renewal by an older version, the session's TTL understates its expiry
		ttl = min(max(ttl, time.Until(meta.Expires)), MaxDetachedDuration)
	}
	sequence := uint64(meta.Expires.Unix())
	if meta.Seal != nil {
		sequence = sealSequence
	}
	value, err := meta.encode()
	if err != nil {
		return err
	}
	return detacher.Extend(ctx, e, value, withDrift(ttl), sequence)
}

func (h queuedHold) remove(ctx context.Context, e driver.Entry) error {
	return h.client.store.detacher.Remove(ctx, e)
}

func (h queuedHold) removeIdle(ctx context.Context) error {
	e := driver.Entry{Queue: h.queue(), ID: h.key.id, Revision: h.key.token >> handoffBits}
	finder := h.client.store.finder
	if finder == nil || !isDetachable(e) || firstToken(e) != h.key.token {
		return errBusy
	}
	err := finder.RemoveIdle(ctx, e)
	if errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrDenied) { // the other path names the missing permission
		return errBusy
	}
	return err
}

// needsSeal is also true for another client's waiter, which could be detached and get work just before its removal.
func (h queuedHold) needsSeal(e driver.Entry, meta entryMeta) bool {
	return (!meta.Expires.IsZero() || !h.key.own && !meta.isWaiter()) && firstToken(e) == h.key.token
}

func (h queuedHold) work(ctx context.Context, e driver.Entry) (work []attachedWork, err error) {
	inbox, err := h.client.reader.List(ctx, driver.Scope{Space: driver.SpaceInbox, Name: e.Session})
	if errors.Is(err, driver.ErrDenied) {
		return nil, fmt.Errorf("cannot check for work under the hold; allow this client to read %s/ under its root: %w", driver.SpaceInbox, err)
	}
	for _, announcement := range inbox {
		var n notice
		if json.Unmarshal(announcement.Value, &n) == nil && n.Kind == noticeAttached && n.Lock == h.key.name {
			work = append(work, attachedWork{owner: n.Owner.sanitized().String(), ttl: workTTL(n.TTL)})
		}
	}
	return work, err
}
