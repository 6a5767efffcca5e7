package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const defaultAck = 4 * time.Hour

// selectProblems returns the open problems with the given IDs that the user may see. The ID of a cause selects its losses,
// and only those that the user may acknowledge if there are any.
func (c *Console) selectProblems(user principal, ids []string) []problems.Problem {
	visible := slices.DeleteFunc(c.alerts.Assess().Problems, func(p problems.Problem) bool {
		return !slices.Contains(ids, p.ID) && !selectsCause(ids, p) || !user.pages.MaySee(p)
	})
	allowed := slices.DeleteFunc(slices.Clone(visible), func(p problems.Problem) bool {
		return !slices.Contains(ids, p.ID) && !user.mayAcknowledge(p)
	})
	if len(allowed) == 0 {
		return visible // the form explains the refusal
	}
	return allowed
}

func selectsCause(ids []string, p problems.Problem) bool {
	return p.Cause != nil && slices.Contains(ids, p.Cause.ID)
}

func (c *Console) acknowledgePage(ec echo.Context) error {
	return c.writeAcknowledgeForm(ec, http.StatusOK, c.selectProblems(principalOf(ec), ec.QueryParams()["id"]), "")
}

func (c *Console) writeAcknowledgeForm(ec echo.Context, code int, selected []problems.Problem, invalid string) error {
	if len(selected) == 0 {
		return echo.NewHTTPError(http.StatusNotFound, "This problem has been resolved.")
	}
	return writePage(ec, code, c.renderer(ec).Acknowledge(ui.AcknowledgeForm{
		Problems: selected, OfCause: ofCause(ec, selected), Reason: ec.FormValue("reason"), Hours: cmp.Or(ec.FormValue("hours"), strconv.Itoa(int(defaultAck.Hours()))),
		Storage: c.ackStorage(selected[0]), Refusal: principalOf(ec).checkAcknowledge(selected), Error: invalid,
	}))
}

// ofCause reports whether a request is about one cause, instead of individual problems.
func ofCause(ec echo.Context, selected []problems.Problem) bool {
	cause := alerts.SharedCause(selected)
	return cause != nil && ec.FormValue("id") == cause.ID
}

// mayAcknowledge reports whether the rights cover a problem. A backend's problem needs rights for all of its objects.
func mayAcknowledge(r access.Rights, p problems.Problem) bool {
	if p.Name == "" {
		return r.MayAll(access.Ask, p.Backend, "")
	}
	return r.May(access.Ask, p.Backend, p.Name)
}

func (p principal) mayAcknowledge(problem problems.Problem) bool {
	return mayAcknowledge(p.rights, problem)
}

// checkAcknowledge returns why the principal may not acknowledge one of the problems, or "" if all are allowed.
func (p principal) checkAcknowledge(all []problems.Problem) string {
	for _, problem := range all {
		if !p.mayAcknowledge(problem) {
			return p.refusal(access.Ask, problem.Backend, problem.Name)
		}
	}
	return ""
}

// submitAcknowledgement adds or removes the acknowledgement of the selected problems.
func (c *Console) submitAcknowledgement(ec echo.Context) error {
	form, err := ec.FormParams()
	if err != nil {
		return errMalformedForm
	}
	if _, message := acknowledgeParams.check(form); message != "" {
		return echo.NewHTTPError(http.StatusBadRequest, message)
	}
	user, now := principalOf(ec), c.opts.Now()
	selected := c.selectProblems(user, form["id"])
	if refusal := user.checkAcknowledge(selected); refusal != "" {
		return echo.NewHTTPError(http.StatusForbidden, refusal)
	}
	act := recipes.Act{Do: recipes.ActUnacknowledge, By: user.owner(), At: now.UTC()}
	if form.Get("do") != "back" {
		until, invalid := parseExpiry(form, now)
		act.Do, act.After = recipes.ActAcknowledge, until.UTC().Format(time.RFC3339)
		act.Reason, _ = storedReason(ec)
		if act.Reason == "" {
			invalid = "Enter a reason. Other users will see it."
		}
		if invalid = cmp.Or(invalid, checkReasonLength(ec)); invalid != "" {
			return c.writeAcknowledgeForm(ec, http.StatusBadRequest, selected, invalid)
		}
	}
	store := c.acknowledge
	// An entry about a cause covers any lock of the backend, so it needs the rights for all of them.
	if ofCause(ec, selected) && user.mayAcknowledge(problems.Problem{Backend: selected[0].Backend}) {
		store = c.acknowledgeCause
	}
	switch err := c.actions.Do(func(ctx context.Context) error { return store(ctx, selected, act) }); {
	case errors.Is(err, action.ErrClosed):
		return echo.NewHTTPError(http.StatusServiceUnavailable, err.Error())
	case err != nil:
		return echo.NewHTTPError(http.StatusServiceUnavailable, "The acknowledgement could not be saved: "+human.Escape(err.Error(), 300))
	}
	return ec.Redirect(http.StatusSeeOther, c.site().Home())
}

// acknowledge stores and applies a copy of act for each problem.
func (c *Console) acknowledge(ctx context.Context, selected []problems.Problem, act recipes.Act) error {
	for _, p := range selected {
		act.Kind, act.Name, act.Part = recipes.Kind(p.Kind), p.Name, p.Rule
		if act.Do == recipes.ActAcknowledge {
			act.Before = c.alerts.Causes(p)
		}
		act.At = afterAcknowledgement(p, act.At)
		if err := c.storeAndApply(ctx, p, act); err != nil {
			return err
		}
		act.At = act.At.Add(time.Microsecond) // the history database would merge entries that differ only in their backend
	}
	return nil
}

// acknowledgeCause stores and applies one entry for the cause that the losses share.
func (c *Console) acknowledgeCause(ctx context.Context, losses []problems.Problem, act recipes.Act) error {
	for _, p := range losses {
		act.At = afterAcknowledgement(p, act.At)
	}
	return c.storeAndApply(ctx, losses[0], c.alerts.ForCause(losses[0], act))
}

// afterAcknowledgement returns at, or a later time if the problem was acknowledged by a console whose clock is ahead.
func afterAcknowledgement(p problems.Problem, at time.Time) time.Time {
	if a := p.Acknowledged; a != nil && !at.After(a.At) {
		return a.At.Add(time.Millisecond)
	}
	return at
}

func (c *Console) storeAndApply(ctx context.Context, p problems.Problem, act recipes.Act) error {
	store := c.storeAct
	// A removal must reach the backend, or else consoles without the history would restore the acknowledgement.
	if act.Do == recipes.ActAcknowledge && c.ackStorage(p) == ui.AckInHistoryDuringOutage {
		store = c.storeInHistory
	}
	if err := store(ctx, c.backends[p.Backend], act); err != nil {
		return err
	}
	c.alerts.ApplyAuditLog(p.Backend, []recipes.Act{act})
	return nil
}

// parseExpiry returns when the form's acknowledgement expires, and an error message if that is invalid.
func parseExpiry(form url.Values, now time.Time) (until time.Time, invalid string) {
	text := cmp.Or(form.Get("for"), parse.FormatDuration(defaultAck))
	if text == "hours" || !form.Has("for") && form.Get("hours") != "" {
		text = form.Get("hours") + "h"
	}
	until, err := parse.Deadline(text, now.UTC())
	if err != nil || !until.After(now) || until.After(now.Add(alerts.MaxAck)) {
		return until, "Enter a duration of up to 30 days."
	}
	return until, ""
}

// storeResolutions writes resolutions until the context is canceled, and retries while a backend is unreachable. A
// read-only console writes nothing.
func (c *Console) storeResolutions(ctx context.Context) {
	var failed []alerts.Resolution
	for {
		var retryTimer <-chan time.Time
		if len(failed) > 0 {
			retryTimer = time.After(retry.Jitter(history.RetryDelay))
		}
		select {
		case <-ctx.Done():
			return
		case <-c.alerts.Resolved():
		case <-retryTimer:
		}
		retries, pending := len(failed), append(failed, c.alerts.TakeResolutions()...)
		failed = nil
		for i, r := range pending {
			err := c.storeResolution(ctx, r)
			if err != nil && i >= retries && ctx.Err() == nil {
				c.opts.Warn(fmt.Sprintf("cannot record that the acknowledged problem with %q on %s was resolved: %v", r.Act.Name, r.Backend, err))
			}
			if errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
				failed = append(failed, r)
			}
		}
	}
}

func (c *Console) storeResolution(ctx context.Context, r alerts.Resolution) error {
	if !c.allowsActions() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, action.Timeout)
	defer cancel()
	r.Act.By = principal{}.owner()
	r.Act.By.User = "" // the console does this by itself, so the account that runs it must not appear as the operator
	return c.storeAct(ctx, c.backends[r.Backend], r.Act)
}
