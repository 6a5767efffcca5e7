package job

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A holder whose clock is far ahead would record a future tick, and so stall the job for every process. It therefore
// follows the backend's clock instead.

const (
	// maxClockLead is how far the local clock may be ahead of the backend's and still determine the ticks.
	maxClockLead = time.Minute
	// maxClockStep is the largest adjustment of the local clock that needs no new comparison.
	maxClockStep = 5 * time.Second
	// leadInterval is how long a lead is trusted, because the backend's clock may be the one that gets corrected.
	leadInterval = time.Minute
)

// A clockComparison relates the local clock to the backend's. The zero value precedes the first comparison.
type clockComparison struct {
	wall      time.Time     // the local time of the comparison
	monotonic time.Duration // the same instant on the monotonic clock
	lead      time.Duration // how far the local clock is ahead; 0 unless that exceeds maxClockLead
}

// outdated reports whether the clocks must be compared again.
func (c clockComparison) outdated(wall time.Time, monotonic time.Duration) bool {
	elapsed := monotonic - c.monotonic
	return c.wall.IsZero() || (wall.Sub(c.wall)-elapsed).Abs() > maxClockStep || c.lead > 0 && elapsed > leadInterval
}

// compareClock reads the backend's clock on the first call, and whenever the local clock has been set.
func (h *holder) compareClock(ctx context.Context) error {
	if !h.compared.outdated(h.clock.Now().Round(0), h.clock.Monotonic()) {
		return nil
	}
	return h.retrying(ctx, func() error {
		c := clockComparison{wall: h.clock.Now().Round(0), monotonic: h.clock.Monotonic()} // a slow reply must not add to the lead
		reference, err := h.clock.Reference(ctx, h.client.ReadClock)
		switch lead := c.wall.Sub(reference); {
		case err != nil && (ctx.Err() != nil || recipes.Retryable(err)):
			return err
		case err != nil:
			h.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "cannot check the clock", Err: fmt.Errorf("job %q: %w", h.name, err)})
		case !reference.IsZero() && lead > maxClockLead:
			c.lead = lead
		}
		if c.lead > 0 && h.compared.lead == 0 {
			h.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "clock is ahead of the backend's", Err: fmt.Errorf(
				"job %q follows the backend's clock, because this host's is %v ahead of it; synchronize both clocks", h.name, c.lead.Round(time.Second))})
		}
		h.compared = c
		return nil
	})
}

// now returns the time that determines the ticks, in its stored form: in UTC, without a monotonic reading.
func (h *holder) now() time.Time { return h.clock.Now().Round(0).Add(-h.compared.lead).UTC() }

// until is clock.Until for a time as now returns it.
func (h *holder) until(deadline time.Time) (fired <-chan time.Time, stop func()) {
	if !deadline.IsZero() {
		deadline = deadline.Add(h.compared.lead)
	}
	return h.clock.Until(deadline)
}
