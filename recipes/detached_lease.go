package recipes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A leasedHold is the storedHold for a plain lease. A lease store has no inboxes, so work announces itself in entryMeta.Work.
type leasedHold struct {
	leases *leaseStore
	key    HoldKey
}

// A lease has no compare-and-swap: of two values, the store keeps the one with the greater revision. That is the expiry in Unix
// seconds until work attaches. From then on it is a counter, whose steps let the more important of two concurrent writes win.
const (
	firstWorkRevision = 1e11
	renewalStep       = 1
	announcementStep  = 1e3
	sealStep          = 1e6
)

func (h leasedHold) find(ctx context.Context, _ time.Duration) (driver.Entry, error) {
	entries, err := h.leases.List(ctx, driver.Scope{Space: driver.SpaceLock, Name: h.key.name})
	if err != nil {
		return driver.Entry{}, err
	}
	return pickEntry(entries, h.key, false)
}

func (h leasedHold) write(ctx context.Context, e driver.Entry, meta entryMeta, ttl time.Duration) error {
	var old struct {
		entryMeta
		Revision uint64 `json:"revision,string"`
	}
	_ = json.Unmarshal(e.Value, &old) // the key proves that this package wrote it
	sealed := meta.Seal != nil && old.Seal == nil
	revision := max(old.Revision, firstWorkRevision)
	switch {
	case sealed:
		revision += sealStep
	case len(meta.Work) > len(old.Work):
		revision += announcementStep
	case old.Revision >= firstWorkRevision:
		revision += renewalStep
	default:
		revision = uint64(meta.Expires.Unix())
	}
	value, err := meta.encode()
	if err != nil {
		return err
	}
	lease := driver.Lease{Name: h.key.name, ID: storedID(e), Token: h.key.token, Value: withRevision(value, revision), Detached: true}
	err = h.leases.requests.Do(ctx, throttle.Normal, func() error { return h.leases.leaser.Renew(ctx, lease, withDrift(ttl)) })
	if errors.Is(err, driver.ErrGone) && e.Handle == nil {
		if current, _ := h.find(ctx, 0); current.Handle != nil { // it has just been reassigned, which the next attempt sees as a seal
			return driver.ErrConflict
		}
	}
	if err != nil || !sealed && len(meta.Work) == len(old.Work) {
		return err
	}
	if e, err = h.find(ctx, 0); err == nil && !bytes.Equal(e.Value, lease.Value) { // another write has won
		return driver.ErrConflict
	}
	return err
}

func (h leasedHold) remove(ctx context.Context, e driver.Entry) error {
	return h.leases.release(ctx, driver.Lease{Name: h.key.name, ID: storedID(e), Token: h.key.token})
}

// removeIdle first reassigns the lease. A seal could overwrite a concurrent announcement instead of excluding it.
func (h leasedHold) removeIdle(ctx context.Context) error {
	e, err := h.find(ctx, 0)
	if err == nil && e.Handle == nil {
		if err = h.leases.reassign(ctx, e, endingPrefix); err == nil || errors.Is(err, driver.ErrGone) { // another release may be ahead
			e, err = h.find(ctx, 0)
		}
	}
	switch meta, _ := decodeMeta(e.Value); {
	case err != nil:
		return err
	case len(meta.Work) > 0:
		return errBusy
	}
	return h.remove(ctx, e)
}

// needsSeal is false without work, for the same reason.
func (h leasedHold) needsSeal(_ driver.Entry, meta entryMeta) bool { return len(meta.Work) > 0 }

func (h leasedHold) work(ctx context.Context, e driver.Entry) (work []attachedWork, err error) {
	if meta, _ := decodeMeta(e.Value); len(meta.Work) == 0 {
		return nil, nil
	}
	e, err = h.find(ctx, 0)
	meta, _ := decodeMeta(e.Value)
	for _, ttl := range meta.Work {
		work = append(work, attachedWork{owner: "another process", ttl: workTTL(ttl), lapses: true})
	}
	return work, err
}
