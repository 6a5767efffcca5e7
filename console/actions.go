package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// errorStatus maps the errors of actions to HTTP status codes.
var errorStatus = map[action.Code]int{
	action.Invalid: http.StatusBadRequest, action.Denied: http.StatusForbidden, action.Conflict: http.StatusConflict,
	action.Gone: http.StatusGone, action.Unreachable: http.StatusServiceUnavailable, action.Failed: http.StatusInternalServerError,
}

var errMalformedForm = echo.NewHTTPError(http.StatusBadRequest, "The request does not contain valid form data: "+encodingAdvice+".")

// parseAction returns the action that a request selects, with everything that is needed to show or perform it.
func (c *Console) parseAction(ec echo.Context) (*action.Request, error) {
	if err := ec.Request().ParseForm(); err != nil {
		if tooLong := (*http.MaxBytesError)(nil); errors.As(err, &tooLong) {
			return nil, echo.NewHTTPError(http.StatusRequestEntityTooLarge, "The form data is too large.")
		}
		return nil, errMalformedForm
	}
	r, err := parseActionTarget(ec)
	if err != nil {
		return nil, err
	}
	user, backend := principalOf(ec), c.backends[r.Backend.Name]
	r.Form, r.Now, r.BackendURL = ec.Request().Form, c.opts.Now(), backend.url()
	r.Blockers = c.explainLock(user, r.Backend.Name, r.Object.Name, formProbeWait)
	r.Freezes, _ = user.pages.Freezes(r.Backend)
	r.DeniedReason, r.SeesValues = user.checkAction(r), user.may(access.SeeValues, r.Backend.Name, r.Object.Name)
	if r.SeesValues { // otherwise, the key may have settings that the user cannot see
		user.pages.Model.View(func(tx live.Tx) { _, r.Inherited = tx.LimiterOf(r.Backend.Name, r.Object) })
	}
	r.Connect = func(ctx context.Context) (*operate.Client, error) { return c.connect(ctx, backend, user.owner()) }
	target := *r // Run may update r while a task checks the permission
	r.StillAllowed = func() bool { return user.reauthenticated().checkAction(&target) == "" }
	if r.DeniedReason == "" && backend.Act == nil {
		r.DeniedReason = "The console has read-only access to this backend."
	}
	return r, nil
}

// parseActionTarget returns a request with the action and with the object or prefix that it applies to.
func parseActionTarget(ec echo.Context) (*action.Request, error) {
	b, err := findBackend(ec, ec.FormValue("backend"))
	if err != nil {
		return nil, err
	}
	do := ec.FormValue("do")
	r := &action.Request{Action: action.Find(do, recipes.KindLock, b), Backend: b, Object: recipes.Object{Kind: recipes.KindLock, Name: ec.FormValue("name")}}
	if r.Action != nil && len(r.Object.Name) <= live.MaxName {
		if _, ok := r.Prefix(); ok { // a prefix has no state that the user might not be allowed to see
			return r, nil
		}
	}
	v, err := parseObjectView(ec)
	if err != nil {
		return nil, err
	}
	s := principalOf(ec).pages.Model.Object(v.Backend, v.Object)
	r.Object, r.Stale = s.Object, s.Stale
	if r.Object.Gone() {
		r.Object.Kind = v.Object.Kind // the requested kind is more specific than that of a free lock
	}
	r.Action = action.Find(do, r.Object.Kind, b)
	if r.Action == nil {
		return nil, echo.NewHTTPError(http.StatusNotFound, "This action is not available for this object.")
	}
	return r, nil
}

// checkAction returns why the principal may not perform an action, or "".
func (p principal) checkAction(r *action.Request) string {
	verb := r.Action.Permission
	prefix, isPrefix := r.Prefix()
	switch {
	case !isPrefix || p.policy == nil:
		return p.check(verb, r.Backend.Name, r.Object.Name)
	case p.mayAll(verb, r.Backend.Name, prefix):
		return ""
	}
	return fmt.Sprintf("This requires the “%s” permission for all names that the prefix covers.", verb)
}

// buttonRefusal returns a function that explains why the user is not offered an action on an object, or returns "".
func (c *Console) buttonRefusal(user principal, backend, name string) func(*action.Action) string {
	return func(a *action.Action) string {
		if c.backends[backend].Act == nil || user.policy == nil {
			return "" // the button leads to the equivalent command
		}
		return user.check(a.Permission, backend, name)
	}
}

// perform performs an action, unless that would ignore a part of its form.
func (c *Console) perform(r *action.Request) (action.Outcome, *action.Error) {
	if failure := checkActionForm(r); failure != nil && r.DeniedReason == "" {
		return action.Outcome{}, failure
	}
	return c.actions.Perform(r)
}

// actionPage shows the confirmation form of an action.
func (c *Console) actionPage(ec echo.Context) error {
	r, err := c.parseAction(ec)
	if err != nil {
		return err
	}
	return writePage(ec, http.StatusOK, c.renderer(ec).Action(r, nil, c.opts.Record != nil))
}

// submitAction performs an action and redirects to its object. With the field "preview", it shows the form instead,
// because the checked items of a queue may not fit into a URL. With "preview=command", it responds with only the
// equivalent command, which action.js requests as the user types.
func (c *Console) submitAction(ec echo.Context) error {
	r, err := c.parseAction(ec)
	if err != nil {
		return err
	}
	if preview := r.Form.Get("preview"); preview == "command" {
		return ec.JSON(http.StatusOK, map[string]string{"command": r.Command()})
	} else if preview != "" {
		return c.actionPage(ec)
	}
	reject := func(failure *action.Error) error {
		return writePage(ec, errorStatus[failure.Code], c.renderer(ec).Action(r, failure, c.opts.Record != nil))
	}
	if invalid := checkReasonLength(ec); invalid != "" && r.DeniedReason == "" {
		return reject(&action.Error{Code: action.Invalid, Field: "reason", Message: invalid})
	}
	outcome, failure := c.perform(r)
	if failure != nil {
		return reject(failure)
	}
	return ec.Redirect(http.StatusSeeOther, c.site().ActionTarget(r)+"&"+outcome.Query(r.Action))
}

// apiAction performs an action and responds with JSON.
func (c *Console) apiAction(ec echo.Context) error {
	r, err := c.parseAction(ec)
	if err != nil {
		return err
	}
	outcome, failure := c.perform(r)
	if failure != nil {
		if user := principalOf(ec); failure.Code == action.Denied && user.name != "" {
			failure.Message += " " + user.identity()
		}
		return ec.JSON(errorStatus[failure.Code], failure)
	}
	_, truncated := storedReason(ec)
	return ec.JSON(http.StatusOK, actionResult{
		r.Action.Name, outcome.Count, outcome.Remaining, outcome.Skipped, outcome.Ignoring, outcome.Pending, outcome.Unaudited, truncated,
	})
}

// actionResult is the response of /api/act. See action.Outcome.
type actionResult struct {
	Done string `json:"done"` // the action that was performed
	// Count is the number of items processed. For "freeze", it is the number of covered locks that are still held.
	Count int `json:"count,omitempty"`
	// Left is the number of items that were not processed before the time limit. For "unfreeze", it is the number of
	// other freezes that still apply.
	Left      int  `json:"left,omitempty"`
	Skipped   int  `json:"passed,omitempty"`    // the number of items skipped because another process had changed them
	Ignoring  int  `json:"ignoring,omitempty"`  // for "freeze", the number of processes that were seen to ignore freezes
	Pending   bool `json:"pending,omitempty"`   // true if a run has not started yet, or a broken entry still exists
	Unaudited bool `json:"unaudited,omitempty"` // true if the action succeeded, but its audit entry could not be written
	// ReasonTruncated is true if the reason was too long, so that only its first 256 bytes were stored.
	ReasonTruncated bool `json:"reason_truncated,omitempty"`
}

// An auditLog stores the audit entries of backends that have no audit log of their own. [*record.Record] implements it.
type auditLog interface {
	Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error
}

// connect opens a client whose actions are attributed to the given owner.
func (c *Console) connect(ctx context.Context, b Backend, by recipes.Owner) (*operate.Client, error) {
	client, err := b.open(ctx, by)
	if err != nil {
		return nil, err
	}
	if log, ok := c.opts.Record.(auditLog); ok && client.Keep == nil {
		client.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
			return log.Note(ctx, b.recordedName(), act, broken)
		}
	}
	if client.Unnoted == nil {
		client.Unnoted = func(err error) {
			c.opts.Warn("an action succeeded, but could not be written to the audit log: " + err.Error())
		}
	}
	return client, nil
}
