package recipes

import (
	"context"
	"fmt"
	"time"
)

// ReadClock returns the time by the backend's clock, which may be up to a second and a round trip behind. It is intended
// for recipes in other packages, which must not act on one host's wrong clock. It returns the zero time if the backend does
// not reveal its clock to this client. It costs one request, and returns the errors of [Client.Inspect].
func (c *Client) ReadClock(ctx context.Context) (time.Time, error) {
	if c.store.clock == nil {
		return time.Time{}, nil
	}
	now, err := c.store.clock.ReadClock(ctx)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the backend's clock: %w", c.mapError(err))
	}
	return now, nil
}
