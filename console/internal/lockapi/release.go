package lockapi

import (
	"context"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// A releaseResponse is the result of release.
type releaseResponse struct {
	Name     string `json:"name"`
	Released bool   `json:"released"`
}

func (h *Handler) release(c *call) (any, error) {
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

// releaseHold releases a hold even if the caller disconnects.
func releaseHold(c *call, client *recipes.Client, key recipes.HoldKey) (released bool, err error) {
	ctx, cancel := detach.WithTimeout(context.WithoutCancel(c.r.Context()), requestTimeout, nil)
	defer cancel()
	return client.ReleaseDetached(ctx, key)
}
