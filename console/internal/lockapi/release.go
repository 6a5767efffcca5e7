package lockapi

import (
	"cmp"
	"context"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// A releaseResponse is the result of release.
type releaseResponse struct {
	Name      string `json:"name"`
	Released  bool   `json:"released"`
	Withdrawn bool   `json:"withdrawn,omitempty"`
}

func (h *Handler) release(c *call) (any, error) {
	switch byID := c.body["name"] != nil || c.body["id"] != nil; {
	case byID && c.body["key"] != nil:
		return nil, invalidField("key", `cannot be combined with "name" and "id"`)
	case byID:
		return releaseByID(c)
	case c.body["key"] == nil:
		return nil, invalidField("key", `is required, unless you send "name" and "id"`)
	}
	key, client, err := openHold(c)
	if err != nil {
		return nil, err
	}
	released, err := releaseHold(c, client, key)
	if err == nil && !released {
		err = checkBackend(c, key)
	}
	return releaseResponse{Name: key.Name(), Released: released}, err
}

// releaseByID releases the hold or withdraws the waiter that has the request's ID, even if the caller disconnects.
func releaseByID(c *call) (any, error) {
	name, nameErr := c.body.required("name")
	_, missing := c.body.required("id") // an Idempotency-Key may be that of this request, and not of the acquisition
	id, idErr := holdID(c)
	if err := cmp.Or(nameErr, missing, idErr, c.caller.check(access.Lock, c.backend.Name, name)); err != nil {
		return nil, err
	}
	client, err := c.backend.connect(c.r.Context())
	if err != nil {
		return nil, err
	}
	ctx, cancel := detach.WithTimeout(context.WithoutCancel(c.r.Context()), requestTimeout, nil)
	defer cancel()
	released, evicted, err := client.CancelDetached(ctx, id, name)
	return releaseResponse{Name: name, Released: len(released) > 0, Withdrawn: evicted > 0}, err
}

// releaseHold releases a hold even if the caller disconnects.
func releaseHold(c *call, client *recipes.Client, key recipes.HoldKey) (released bool, err error) {
	ctx, cancel := detach.WithTimeout(context.WithoutCancel(c.r.Context()), requestTimeout, nil)
	defer cancel()
	return client.ReleaseDetached(ctx, key)
}
