package gocronlock

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// gocron does not pass the tick to a locker. But each scheduler calls Lock when its own clock reaches the tick, so the local times
// of those calls agree, whatever the skew.

// maxSkew is how far a recorded tick may be in the future and still count, so that a wrong clock cannot stall the job for long.
const maxSkew = time.Hour

// recordTick stores the local time at which a tick came due. It returns recipes.ErrHeld if a scheduler has already run that
// tick or a later one.
func (l *Locker) recordTick(ctx context.Context, job string, due time.Time) error {
	if l.client == nil {
		return nil
	}
	ticks, err := recipes.NewRegister[time.Time](l.client, l.prefix+job)
	if err != nil {
		return err
	}
	_, err = ticks.Update(ctx, func(last time.Time) (time.Time, error) {
		if due.Before(last.Add(l.minHold)) && last.Before(due.Add(maxSkew)) {
			return last, fmt.Errorf("job %q has already run at %s: %w", job, last.Format(time.RFC3339), recipes.ErrHeld)
		}
		return due.UTC(), nil
	})
	if err == nil || ctx.Err() != nil || recipes.Retryable(err) {
		return err
	}
	// By default, gocron would skip every run without a message.
	l.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "cannot record a tick", Err: fmt.Errorf(
		"only MinHold keeps another scheduler from repeating job %q: %w", job, err)})
	return nil
}
