package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

const (
	actPatience  = 20 * time.Second // for what a person waits for
	shownWaiters = 20               // entries that can be chosen
)

// An actRequest is what a visitor wants to be done to an object, or is about to.
type actRequest struct {
	act
	visitor visitor
	backend backendView
	service Backend
	object  recipes.Object // as the console sees it now
	unsure  bool           // the backend is lost
	now     time.Time
	form    url.Values
}

func (d *actRequest) get(field string) string { return d.form.Get(field) }

// found takes an object as the service has it now, without what the visitor may not see.
func (d *actRequest) found(o recipes.Object) {
	if d.object = o; !d.visitor.may(access.SeeValues, d.backend.Name, o.Name) {
		d.object = redactObject(o)
	}
}

// reason is why, in one line. What is very long is shortened where it is stored.
func (d *actRequest) reason() string { return strings.TrimSpace(d.get("reason")) }

// refusal is why the visitor can't do it here, "" if it can be done.
func (d *actRequest) refusal() string {
	if !d.visitor.may(d.verb, d.backend.Name, d.object.Name) {
		return d.visitor.refusal(d.verb, d.backend.Name, d.object.Name)
	}
	if d.service.Act == nil {
		return "The console has read-only access to this backend."
	}
	return ""
}

// A problem is why something was not done.
type problem struct {
	code   int
	word   string // for programs
	text   string // for people
	field  string // that is wrong, or ""
	holder *recipes.Entry
}

func (p *problem) Error() string { return p.text }

func invalidField(field, format string, args ...any) error {
	return &problem{code: http.StatusBadRequest, word: "invalid", text: fmt.Sprintf(format, args...), field: field}
}

func goneProblem(text string) error {
	return &problem{code: http.StatusGone, word: "gone", text: text}
}

func heldProblem(format string, args ...any) *problem {
	return &problem{code: http.StatusConflict, word: "held", text: fmt.Sprintf(format, args...)}
}

// problemOf puts an error of a service into plain words.
func problemOf(err error) *problem {
	var known *problem
	why := escape(err.Error(), 300)
	var invalid *recipes.InvalidError
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &invalid):
		return &problem{code: http.StatusBadRequest, word: "invalid", text: "Invalid input: " + escape(invalid.Field+" "+invalid.Problem, 300) + "."}
	case errors.Is(err, recipes.ErrConflict):
		return &problem{code: http.StatusConflict, word: "held", text: "Nothing was changed, because the action conflicts with the object's current state: " + why + "."}
	case errors.Is(err, recipes.ErrDenied):
		return &problem{code: http.StatusForbidden, word: "denied", text: "The backend denied the console permission for this action: " + why + "."}
	case errors.Is(err, recipes.ErrUnavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.Is(err, recipes.ErrLost):
		return &problem{
			code: http.StatusServiceUnavailable, word: "unreachable",
			text: "The backend is unreachable or did not respond in time: " + why + ". Check whether the action took effect before you retry.",
		}
	}
	return &problem{code: http.StatusInternalServerError, word: "failed", text: "The action failed: " + why + "."}
}

// readActRequest reads what is to be done, and to what.
func (c *Console) readActRequest(ec echo.Context) (*actRequest, error) {
	if err := ec.Request().ParseForm(); err != nil {
		if tooLong := (*http.MaxBytesError)(nil); errors.As(err, &tooLong) {
			return nil, echo.NewHTTPError(http.StatusRequestEntityTooLarge, "The form data is too large.")
		}
		return nil, echo.NewHTTPError(http.StatusBadRequest, "The request does not contain valid form data.")
	}
	v, err := c.objectView(ec)
	if err != nil {
		return nil, err
	}
	d := &actRequest{visitor: c.visitor(ec), backend: v.backend, now: c.hub.now(), form: ec.Request().Form}
	card := d.visitor.hub.card(v)
	d.object, d.unsure = card.object, card.stale
	if d.object.Gone() {
		d.object.Kind = v.object.Kind // which says more than that it is free
	}
	d.service = c.services[v.backend.Name]
	for _, a := range acts() {
		if a.do == d.get("do") && a.fits(d.object.Kind, d.service) {
			d.act = a.forKind(d.object.Kind)
			return d, nil
		}
	}
	return nil, echo.NewHTTPError(http.StatusNotFound, "This action is not available for this object.")
}

// actPage is the handler of the page that says what would be done, and asks whether it is to be.
func (c *Console) actPage(ec echo.Context) error {
	d, err := c.readActRequest(ec)
	if err != nil {
		return err
	}
	return c.showAct(ec, http.StatusOK, d, nil)
}

func (c *Console) showAct(ec echo.Context, code int, d *actRequest, failed *problem) error {
	name := newText(d.object.Name)
	m := actModel{pageModel: c.page(ec, d.title+": "+name.Shown), actRequest: d, Name: name, Problem: failed, Refusal: d.refusal()}
	m.Object = c.hub.site.object(d.backend.Name, d.object)
	return answer(ec, code, actPage(m))
}

// act is the handler of a form that was sent. With "preview" it only shows the page, for what does not fit into an address.
func (c *Console) act(ec echo.Context) error {
	d, err := c.readActRequest(ec)
	if err != nil {
		return err
	}
	if d.get("preview") != "" {
		return c.showAct(ec, http.StatusOK, d, nil)
	}
	done, err := c.perform(d)
	if err != nil {
		failed := problemOf(err)
		return c.showAct(ec, failed.code, d, failed)
	}
	return ec.Redirect(http.StatusSeeOther, c.hub.site.object(d.backend.Name, d.object)+"&"+done.query())
}

// apiAct is the same for programs.
func (c *Console) apiAct(ec echo.Context) error {
	d, err := c.readActRequest(ec)
	if err != nil {
		return err
	}
	done, err := c.perform(d)
	if err != nil {
		failed := problemOf(err)
		answer := actFailure{Error: failed.word, Message: failed.text, Field: failed.field}
		if failed.holder != nil {
			answer.Holder = &failed.holder.Owner
		}
		return ec.JSON(failed.code, answer)
	}
	return ec.JSON(http.StatusOK, actResult{Done: done.do, Count: done.count, Left: done.left, Passed: done.passed})
}

// actResult is what programs are told of what was done.
type actResult struct {
	Done   string `json:"done"`
	Count  int    `json:"count,omitempty"`  // of items
	Left   int    `json:"left,omitempty"`   // items that there was no time for
	Passed int    `json:"passed,omitempty"` // items that others had changed
}

// actFailure is what programs are told of what was not done.
type actFailure struct {
	Error   string         `json:"error"` // held, gone, unreachable, denied, invalid or failed
	Message string         `json:"message"`
	Field   string         `json:"field,omitempty"`
	Holder  *recipes.Owner `json:"holder,omitempty"` // who has the lock now
}

// outcome is what was done.
type outcome struct {
	do                  string
	count, left, passed int
	waiter              bool // a break removed a waiter, not a holder
}

func (o outcome) query() string {
	q := url.Values{"done": {o.do}}
	if o.waiter {
		q.Set("waiter", "1")
	}
	for name, n := range map[string]int{"count": o.count, "left": o.left, "passed": o.passed} {
		if n > 0 {
			q.Set(name, strconv.Itoa(n))
		}
	}
	return q.Encode()
}

// perform does what is wanted, if the visitor may. It goes on if the visitor does not wait for the answer.
func (c *Console) perform(d *actRequest) (outcome, error) {
	if refusal := d.refusal(); refusal != "" {
		return outcome{}, &problem{code: http.StatusForbidden, word: "denied", text: refusal}
	}
	if d.reason() == "" {
		return outcome{}, invalidField("reason", "Enter a reason for this action.")
	}
	ctx, over, ok := c.acting.begin()
	if !ok {
		return outcome{}, &problem{code: http.StatusServiceUnavailable, word: "unreachable", text: "The console is shutting down. Nothing was changed."}
	}
	if d.do == "ask" {
		return outcome{do: d.do}, c.ask(ctx, d, over) // which may go on
	}
	defer over()
	ctx, cancel := context.WithTimeout(ctx, actPatience)
	defer cancel()
	client, err := c.connect(ctx, d)
	if err != nil {
		return outcome{}, err
	}
	defer client.Close()
	done, err := d.run(ctx, client, d)
	done.do = cmp.Or(done.do, d.do)
	return done, err
}

// changeable reports whether there are people who may change something.
func (c *Console) changeable() bool { return c.opts.AllowChanges || c.opts.Access != nil }

// connect opens a client to the backend in the name of the visitor. It fails if that client does not support the action.
func (c *Console) connect(ctx context.Context, d *actRequest) (*operate.Client, error) {
	client, err := d.service.open(ctx, d.visitor.owner())
	if err != nil {
		return nil, err
	}
	if client.Recipes == nil && !d.worksOnLeases() {
		client.Close()
		return nil, &problem{
			code: http.StatusBadRequest, word: "invalid", text: "This backend is a lease store, so the only available action is to break a lock.",
		}
	}
	if history, ok := c.opts.Record.(noter); ok && client.Keep == nil { // a lease store has no audit log of its own
		client.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
			return history.Note(ctx, d.service.recorded(), act, broken)
		}
	}
	if client.Unnoted == nil {
		client.Unnoted = func(err error) {
			c.opts.Warn("an action succeeded, but could not be written to the audit log: " + err.Error())
		}
	}
	return client, nil
}
