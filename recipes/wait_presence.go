package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A presence is a session entry next to a lock's waitRecords. It has no kind, so all versions omit it from the lock.
type presence struct {
	ID string `json:"presence"`
}

// MarkPresent makes [Client.IsPresent] report true for a lock's name and a unique ID, until leave is called or the
// client's session ends. It is intended for recipes in other packages, whose holders need to know whether a requester is
// still alive. It costs two commits, and returns [ErrInvalid], [ErrUnavailable], [ErrLost], [ErrDenied] or [ErrClosed].
func (c *Client) MarkPresent(ctx context.Context, name, id string) (leave func(), err error) {
	l, err := c.newLockable(name, nil)
	if err != nil {
		return nil, err
	}
	l.queue.Space = driver.SpaceWait
	value, err := encodeValue("id", presence{id}, maxPublished)
	if err != nil {
		return nil, err
	}
	qe, err := l.enter(ctx, value)
	if err != nil {
		return nil, err
	}
	return qe.leave, nil
}

// IsPresent reports whether a [Client.MarkPresent] of any client is in effect. It costs one read, and returns the errors
// of [Client.Inspect].
func (c *Client) IsPresent(ctx context.Context, name, id string) (bool, error) {
	ids, err := c.Presences(ctx, name)
	return slices.Contains(ids, id), err
}

// Presences is like [Client.IsPresent], but returns all IDs that are present. Treat them as untrusted text.
func (c *Client) Presences(ctx context.Context, name string) (ids []string, err error) {
	if err := validateName(name); err != nil {
		return nil, err
	}
	entries, err := c.list(ctx, driver.Scope{Space: driver.SpaceWait, Name: name})
	if err != nil {
		return nil, fmt.Errorf("list the waits for lock %q: %w", name, err)
	}
	for _, e := range entries {
		if p := (presence{}); json.Unmarshal(e.Value, &p) == nil && p.ID != "" {
			ids = append(ids, p.ID)
		}
	}
	return ids, nil
}
