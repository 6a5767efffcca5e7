package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// This file is the holder's side of pauses, freezes and manual runs.

// recheckInterval is how often a holder rereads a pause or freeze that keeps a due run from starting.
const recheckInterval = 2 * time.Second

// retrying calls request until it succeeds, ctx is done, or retrying cannot help.
func (h *holder) retrying(ctx context.Context, request func() error) error {
	for {
		switch err := request(); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !recipes.Retryable(err):
			return fmt.Errorf("job %q: %w", h.name, err)
		default:
			h.emit(errorEvent(err))
		}
		retry.Sleep(ctx, retry.Jitter(retryDelay))
	}
}

// loadControl reads the control. It fails if that is malformed or not readable, because the job may be paused.
func (h *holder) loadControl(ctx context.Context) error {
	return h.retrying(ctx, func() error {
		v, err := h.control.Get(ctx)
		switch {
		case errors.Is(err, recipes.ErrConflict):
			err = fmt.Errorf("cannot check for a pause; remove the job's stored state to repair it: %w", err)
		case errors.Is(err, recipes.ErrDenied):
			err = fmt.Errorf("cannot check for a pause; allow this client to read job-control/ under its root: %w", err)
		}
		h.orders, h.ordersStale = v.Value, err != nil
		return err
	})
}

// frozen returns the freeze that covers the job, or nil.
func (h *holder) frozen(ctx context.Context) (f *recipes.Freeze, err error) {
	err = h.retrying(ctx, func() (err error) {
		f, err = h.client.Frozen(ctx, recipes.KindJob, h.name)
		return err
	})
	return f, err
}

// suspended reports whether a pause or a freeze keeps a scheduled run from starting now. It emits an event for each new
// cause, and stores a freeze in the record, so that observers don't take the job for late.
func (h *holder) suspended(ctx context.Context) (bool, error) {
	if err := h.loadControl(ctx); err != nil {
		return false, err
	}
	e := Event{Kind: Suspended, Pause: h.orders.activePause(h.now())}
	var err error
	if e.Pause == nil {
		e.Freeze, err = h.frozen(ctx)
		if err != nil {
			return false, err
		}
	}
	if e.Pause == nil && e.Freeze == nil {
		h.suspension = ""
		return false, nil
	}
	if e.Freeze != nil {
		h.frozenAt = h.now()
	}
	if cause := e.text(); cause != h.suspension {
		h.suspension = cause
		h.emit(e)
	}
	if r := h.known.Value; e.Freeze != nil && (r.Frozen == nil || !r.Frozen.Equal(*e.Freeze)) {
		r.Frozen = e.Freeze
		if err := h.write(r); !errors.Is(err, errChanged) {
			return true, err
		}
	}
	return true, nil
}

// serveRequest performs the pending manual run, if there is one that may start. It reports whether it did anything.
//
// The attempt is stored first, which proves that this process is still the holder. Taking the request comes last, so a
// request that is still pending has certainly not run. Taking it is a compare-and-swap, so a request is either taken or
// withdrawn, never both.
func (h *holder) serveRequest(ctx context.Context) (bool, error) {
	r := h.orders.pending()
	if r == nil || r.ID == h.refused {
		return false, nil
	}
	var gone bool
	if err := h.retrying(ctx, func() (err error) {
		gone, err = r.abandoned(ctx, h.client, h.name)
		return err
	}); err != nil {
		return false, err
	}
	if gone {
		return true, h.refuse(ctx, r, requesterGone)
	}
	f, err := h.frozen(ctx)
	if err != nil || f != nil && r.Override == "" {
		h.ordersStale = true
		return false, err
	}
	h.ordersStale, h.plannedAt = true, h.clock.Monotonic()
	a, before := h.self(), h.known.Value
	a.Tick, a.Started, a.Attempt, a.Manual = h.now().Truncate(time.Millisecond), h.now(), 1, &r.Trigger
	claimed := before
	claimed.Manual = &a
	if err := h.write(claimed); err != nil {
		return true, ignoreChanged(err)
	}
	taken, err := h.take(ctx, r)
	if isRejection(err) {
		taken, err = false, h.refuse(ctx, r, err.Error())
	}
	if err != nil {
		return true, err // the next holder finds out whether the request was taken
	}
	if !taken {
		return true, h.withdraw(nil, before)
	}
	return true, h.perform(a)
}

// isRejection reports whether the backend has declined a write, which concerns only the request that needed it.
func isRejection(err error) bool {
	return errors.Is(err, recipes.ErrDenied) || errors.Is(err, recipes.ErrConflict) || errors.Is(err, recipes.ErrInvalid)
}

// refuse removes a request that cannot be served. If it may not, it ignores the request from now on.
func (h *holder) refuse(ctx context.Context, r *request, reason string) error {
	h.refused, h.ordersStale = r.ID, true
	h.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "manual run refused", Err: fmt.Errorf("job %q: refused the run that %s requested: %s", h.name, r.By, reason)})
	return h.retrying(ctx, func() error {
		_, err := h.control.Update(ctx, func(ctl control) (control, error) {
			if pending := ctl.pending(); pending == nil || pending.ID != r.ID {
				return ctl, errNoChange
			}
			ctl.Request, ctl.Refused = nil, &refusal{r.ID, clip(reason)}
			return ctl, nil
		})
		if errors.Is(err, errNoChange) || isRejection(err) {
			return nil
		}
		return err
	})
}

// take marks the request as taken, unless it was withdrawn or a freeze has started. The audit entries come first, and
// from the holder, so that no run lacks them because a process has died.
func (h *holder) take(ctx context.Context, r *request) (taken bool, err error) {
	f, err := h.frozen(ctx)
	if err != nil || f != nil && r.Override == "" {
		return false, err
	}
	if err := h.audit(ctx, r, f); err != nil {
		return false, err
	}
	err = h.retrying(ctx, func() error {
		_, err := h.control.Update(ctx, func(ctl control) (control, error) {
			current := ctl.Request
			taken = current != nil && current.ID == r.ID && (current.Taken == 0 || current.Taken == h.hold.Token())
			if !taken || current.Taken != 0 {
				return ctl, errNoChange
			}
			ctl.Request = &request{Trigger: current.Trigger, Taken: h.hold.Token()}
			return ctl, nil
		})
		if errors.Is(err, errNoChange) {
			return nil
		}
		return err
	})
	return taken, err
}

// audit writes the audit entries for a manual run, which overrides the freeze f unless that is nil.
func (h *holder) audit(ctx context.Context, r *request, f *recipes.Freeze) error {
	act := recipes.Act{Do: recipes.ActRun, Kind: recipes.KindJob, Name: h.name, Reason: r.Reason, By: r.By}
	note := func() error { return h.client.NoteAct(ctx, act) }
	err := h.retrying(ctx, note)
	if isRejection(err) && f == nil { // only an override depends on its entry
		h.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "cannot write an audit entry", Err: fmt.Errorf("a manual run is missing from the audit log: %w", err)})
		err = nil
	}
	if err != nil || f == nil {
		return err
	}
	act.Do, act.Before, act.Reason = recipes.ActOverride, f.String(), r.Override
	return h.retrying(ctx, note)
}

// recoverManual ends a manual run that an earlier holder left unfinished.
func (h *holder) recoverManual() error {
	r := h.known.Value
	if r.Manual == nil {
		return nil
	}
	a := r.Manual.abandoned()
	if pending := h.orders.pending(); pending != nil && pending.ID == a.Manual.ID { // it never started
		r.Manual = nil
		return ignoreChanged(h.write(r))
	}
	err := h.write(r.settle(a))
	if err == nil {
		h.emit(Event{Kind: Ended, Attempt: a})
	}
	return ignoreChanged(err)
}

func ignoreChanged(err error) error {
	if errors.Is(err, errChanged) {
		return nil
	}
	return err
}
