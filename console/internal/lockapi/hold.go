package lockapi

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/recipes"
)

// A holdResponse is the result of acquire and renew.
type holdResponse struct {
	Name     string          `json:"name"`
	Backend  string          `json:"backend"`
	Key      recipes.HoldKey `json:"key"`
	Token    string          `json:"token"`
	ValidFor float64         `json:"valid_for"`
	Reused   bool            `json:"reused,omitempty"`
}

// newHoldResponse describes a hold that lasts for validFor from the arrival of the request. The caller adds that to the time
// at which it sent the request, which is earlier. Its deadline therefore precedes the expiry however long the response takes,
// and no two clocks are compared.
func newHoldResponse(c *call, hold recipes.DetachedHold, validFor time.Duration) holdResponse {
	return holdResponse{
		Name: hold.Key.Name(), Backend: c.backend.Name, Key: hold.Key, Token: strconv.FormatUint(hold.Key.Token(), 10),
		ValidFor: float64(validFor.Milliseconds()) / 1000, Reused: hold.Reused,
	}
}

// openHold returns the key of a request that the caller may use, and the client for it.
func openHold(c *call) (key recipes.HoldKey, client *recipes.Client, err error) {
	text, err := c.body.required("key")
	if err != nil {
		return key, nil, err
	}
	if key, err = recipes.ParseHoldKey(text); err != nil {
		return key, nil, invalidField("key", `is not the "key" from a response to acquire, or is incomplete`)
	}
	if err := c.caller.check(access.Lock, c.backend.Name, key.Name()); err != nil {
		return key, nil, err
	}
	client, err = c.backend.connect(c.r.Context())
	return key, client, err
}

// checkBackend returns a problem if a hold that was not found may well exist on another backend.
func checkBackend(c *call, key recipes.HoldKey) error {
	if c.backend.Identity == "" || key.MatchesBackend(c.backend.Identity) {
		return nil
	}
	return invalidField("key", "has no hold on the backend %q, and was acquired with another backend URL", c.backend.Name)
}

func (h *Handler) renew(c *call) (any, error) {
	key, client, err := openHold(c)
	if err != nil {
		return nil, err
	}
	ttl, err := c.body.ttl()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), requestTimeout)
	defer cancel()
	hold, err := client.RenewDetached(ctx, key, ttl)
	if errors.Is(err, recipes.ErrLost) {
		if err := checkBackend(c, key); err != nil {
			return nil, err
		}
		return nil, c.lostProblem(client, key, err)
	}
	if err != nil {
		return nil, err
	}
	return newHoldResponse(c, hold, ttl), nil
}
