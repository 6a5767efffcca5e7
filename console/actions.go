package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/action"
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
	v, err := parseObjectView(ec)
	if err != nil {
		return nil, err
	}
	user, backend, form := principalOf(ec), c.backends[v.Backend], ec.Request().Form
	s := user.pages.Model.Object(v.Backend, v.Object)
	o := s.Object
	if o.Gone() {
		o.Kind = v.Object.Kind // the requested kind is more specific than that of a free lock
	}
	a := action.Find(form.Get("do"), o.Kind, *s.Backend)
	if a == nil {
		return nil, echo.NewHTTPError(http.StatusNotFound, "This action is not available for this object.")
	}
	r := &action.Request{
		Action: a, Backend: *s.Backend, Object: o, Stale: s.Stale, Form: form, Now: c.opts.Now(), HistoryName: backend.recordedName(),
		DeniedReason: user.check(a.Permission, v.Backend, o.Name), SeesValues: user.may(access.SeeValues, v.Backend, o.Name),
		Connect:      func(ctx context.Context) (*operate.Client, error) { return c.connect(ctx, backend, user.owner()) },
		StillAllowed: func() bool { return user.reauthenticated().may(a.Permission, v.Backend, o.Name) },
	}
	if r.DeniedReason == "" && backend.Act == nil {
		r.DeniedReason = "The console has read-only access to this backend."
	}
	return r, nil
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
	outcome, failure := c.perform(r)
	if failure != nil {
		return writePage(ec, errorStatus[failure.Code], c.renderer(ec).Action(r, failure, c.opts.Record != nil))
	}
	return ec.Redirect(http.StatusSeeOther, c.site().Object(r.Backend.Name, r.Object)+"&"+outcome.Query(r.Action))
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
	return ec.JSON(http.StatusOK, actionResult{r.Action.Name, outcome.Count, outcome.Remaining, outcome.Skipped, outcome.Pending})
}

// actionResult is the response of /api/act. See action.Outcome.
type actionResult struct {
	Done    string `json:"done"`
	Count   int    `json:"count,omitempty"`
	Left    int    `json:"left,omitempty"`
	Skipped int    `json:"passed,omitempty"`
	Pending bool   `json:"pending,omitempty"`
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
