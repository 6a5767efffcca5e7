package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A freezeTable is the value of the register that stores all freezes, sorted by target.
type freezeTable []Freeze

var freezeQueue = driver.Queue{Space: driver.SpaceFreeze, Name: "freezes"}

// storedFreezes is a freezeTable whose elements are decoded separately, so that a malformed one cannot hide the others.
type storedFreezes []json.RawMessage

func freezeRegister[T freezeTable | storedFreezes](c *Client) *Register[T] {
	return &Register[T]{client: c, name: freezeQueue.Name, queue: freezeQueue}
}

// unreadableFreeze stands for a stored freeze whose target is unknown. It could be any lock.
var (
	unreadableFreeze    = Freeze{Target: "*", Reason: "a stored freeze is malformed"}
	errUnreadableFreeze = fmt.Errorf(`%w: a stored freeze is malformed, so it covers all names; unfreeze "*" to remove it`, ErrConflict)
)

// readFreezeTable is like storedFreezes.decode, for the register's entry.
func readFreezeTable(e driver.Entry) (freezeTable, error) {
	if e.ID == "" {
		return nil, nil
	}
	stored, _, err := readStored[storedFreezes](e)
	if err != nil {
		return freezeTable{unreadableFreeze}, errUnreadableFreeze
	}
	return stored.decode()
}

// decode returns the freezes, even with an error. A malformed freeze does not expire.
func (s storedFreezes) decode() (table freezeTable, err error) {
	for _, data := range s {
		var f Freeze
		if json.Unmarshal(data, &f) == nil && f.Target != "" {
			f.Until, f.At = strictjson.RepairTime(f.Until), strictjson.RepairTime(f.At)
			table = append(table, f)
			continue
		}
		var rest struct{ Target, Reason string }
		_ = json.Unmarshal(data, &rest)
		if rest.Target == "" { // an error leaves the other field intact
			table, err = append(table, unreadableFreeze), errUnreadableFreeze
			continue
		}
		table = append(table, Freeze{Target: rest.Target, Reason: rest.Reason})
		err = fmt.Errorf("%w: the stored freeze of %q is malformed, and will not expire; unfreeze that target", ErrConflict, rest.Target)
	}
	return table, err
}

// active returns a copy of t without the freezes that have expired.
func (t freezeTable) active(now time.Time) freezeTable {
	var active freezeTable
	for _, f := range t {
		if !f.expired(now) {
			active = append(active, f)
		}
	}
	return active
}

// find returns the freeze that covers a lock and ends last, or nil.
func (t freezeTable) find(lock freezeKey) (found *Freeze) {
	for i := range t {
		if f := &t[i]; f.covers(lock) && (found == nil || f.outlasts(*found)) {
			found = new(*f)
		}
	}
	return found
}

// replaceFreezes removes and returns the freezes that match, and adds next unless it is nil. It also drops the freezes
// that have expired, and repairs a malformed table.
func (c *Client) replaceFreezes(ctx context.Context, match func(Freeze) bool, next *Freeze) (removed freezeTable, err error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		r, err := c.loadFreezes(ctx)
		if err != nil {
			return nil, err
		}
		table, malformed := r.table, r.malformed
		removed = slices.DeleteFunc(slices.Clone(table), func(f Freeze) bool { return !match(f) })
		table = slices.DeleteFunc(table, match)
		switch {
		case next == nil && len(removed) == 0 && malformed == nil:
			return nil, nil
		case next == nil:
		case len(table) >= maxFreezes && (next.Target != "*" || len(table) >= maxFreezes+emergencyFreezes):
			return nil, fmt.Errorf(`%w: the backend has %d freezes; end some, or freeze "*"`, ErrFull, len(table))
		default:
			table = append(table, *next)
			slices.SortStableFunc(table, func(a, b Freeze) int { return strings.Compare(a.Target, b.Target) })
		}
		if err = c.writeFreezes(ctx, r.stored, table, next == nil); !errors.Is(err, ErrConflict) {
			if err == nil && malformed != nil {
				c.warn(ctx, slog.LevelWarn, "malformed freezes repaired",
					errors.New("the stored freezes were malformed, and have been repaired; check for freezes that have lost their target or their expiry"))
			}
			return removed, err
		}
	}
}

// writeFreezes replaces the stored table. A store without space refuses even a shorter table, but still deletes an empty one.
func (c *Client) writeFreezes(ctx context.Context, old driver.Entry, table freezeTable, shorter bool) error {
	r := freezeRegister[freezeTable](c)
	_, _, err := r.write(ctx, old, table)
	switch {
	case !shorter || !errors.Is(err, driver.ErrRefused):
		return err
	case len(table) > 0:
		return fmt.Errorf("free some space first, because the other freezes must be stored again: %w", err)
	}
	if _, err = c.store.Swap(ctx, old, nil); err != nil {
		return r.wrapError("remove", err)
	}
	return nil
}
