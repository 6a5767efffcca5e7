package driver

import (
	"context"
	"time"
)

// A Clock is a [Store] that can read its backend's wall clock. Package recipes asks it before it ends a timed freeze, so that one
// client's wrong clock cannot do that early.
type Clock interface {
	// ReadClock returns the backend's time, which may be up to a second and a round trip behind. It returns the zero time if the
	// backend does not reveal its clock to this client.
	ReadClock(ctx context.Context) (time.Time, error)
}
