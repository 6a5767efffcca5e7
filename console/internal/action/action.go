// Package action defines what operators can do to objects from the console.
//
// Each action is one [Action] value that contains everything about it: when it is offered, its confirmation form, how
// it is performed, and its equivalent command. No other code depends on an action's name. To add an action, append a
// value to the list in lock.go, job.go, freeze.go, queue.go or state.go. Its button, form, API call, permission check
// and result message follow from that value. A [Runner] performs actions (runner.go).
package action

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// An Action is an operation that an operator can perform on an object.
type Action struct {
	Name       string                         // identifies it in URLs and in the API, among the actions for a kind
	Label      string                         // the text of its button and the title of its form
	LabelFor   func(kind recipes.Kind) string // replaces Label if set
	Permission access.Verb

	Kinds    []recipes.Kind // the kinds that it is offered for; KindLock stands for all kinds of lock
	OnLeases bool           // lease stores support it; otherwise, Run may rely on operate.Client.Recipes

	Destructive    bool // it takes something away from others, or can't be undone
	SelectsItems   bool // it applies to the items that are checked on a queue's page
	NotifiesHolder bool // the holder receives the reason
	AcceptsPrefix  bool // a name that ends in "/" or "*" selects all names with that prefix; see [Request.Prefix]
	NoButton       bool // the object's page has no button for it

	// Params lists the single-valued fields that the action reads, apart from those that all actions have.
	Params []string

	// Unavailable explains why the action makes no sense in the object's current state, or returns "". It is optional.
	// An unavailable action has no button, and its form shows the explanation. The runner does not refuse it, because
	// the state may be out of date.
	Unavailable func(o recipes.Object, now time.Time) string
	// WhileFrozen, if set, explains why the action is unavailable while a freeze covers the object.
	WhileFrozen string
	// Strict is set if Run refuses the action while it is unavailable, so that its form can't be submitted then.
	Strict bool
	// KeepsButton disables the button of an unavailable action instead of removing it, because users look for it.
	KeepsButton bool

	// Describe explains on the form what will happen.
	Describe func(r *Request) string
	// Fields returns the form's fields, except for the reason, which all actions require. It is optional.
	Fields func(r *Request) []Field
	// Validate checks the form before the console connects to the backend. It is optional, as Run may check it too.
	Validate func(r *Request) error
	// Run performs the action. It returns an [*Error] if it has a specific message for the user.
	Run func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error)
	// Command returns the equivalent lockctl command.
	Command func(r *Request) string
	// Done returns the message that confirms the action.
	Done func(Outcome) string

	// Audit contains a phrase for each type of audit entry that the action writes. The phrase follows the operator's
	// name on the object's page. If several actions write the same type, one of them defines the phrase.
	Audit map[recipes.Action]string
}

// All returns all actions in the order in which they are offered.
func All() []*Action {
	return slices.Concat(jobActions, lockActions, freezeActions, queueActions, stateActions)
}

// For returns the actions that are offered for objects of a kind on a backend.
func For(kind recipes.Kind, b live.Backend) []*Action {
	return slices.DeleteFunc(All(), func(a *Action) bool { return !a.appliesTo(kind) || b.Leases && !a.OnLeases })
}

// Find returns the action with the given name among those that [For] returns, or nil.
func Find(name string, kind recipes.Kind, b live.Backend) *Action { return find(For(kind, b), name) }

func find(actions []*Action, name string) *Action {
	if i := slices.IndexFunc(actions, func(a *Action) bool { return a.Name == name }); i >= 0 {
		return actions[i]
	}
	return nil
}

func (a *Action) appliesTo(kind recipes.Kind) bool {
	return slices.Contains(a.Kinds, kind) || live.IsLock(kind) && slices.Contains(a.Kinds, recipes.KindLock)
}

// Title returns the action's label for an object of the given kind.
func (a *Action) Title(kind recipes.Kind) string {
	if a.LabelFor != nil {
		return a.LabelFor(kind)
	}
	return a.Label
}

// HasButton reports whether the page of an object offers the action. It does not if the action would mistake the
// object's name for a prefix or a pattern.
func (a *Action) HasButton(o recipes.Object) bool {
	_, isPrefix := recipes.Freeze{Target: o.Name}.Prefix()
	return !a.NoButton && (!a.AcceptsPrefix || !isPrefix && !strings.Contains(o.Name, "*"))
}

// WhyUnavailable explains why the object's state or one of its backend's freezes rules out the action, or returns "".
func (a *Action) WhyUnavailable(o recipes.Object, now time.Time, freezes ...recipes.Freeze) string {
	why := ""
	if a.Unavailable != nil {
		why = a.Unavailable(o, now)
	}
	if why == "" && slices.ContainsFunc(freezes, func(f recipes.Freeze) bool { return f.Covers(o.Kind, o.Name) }) {
		return a.WhileFrozen
	}
	return why
}

// AuditPhrase returns the phrase that an action defines for an audit entry, or "". It prefers the actions for the
// entry's kind.
func AuditPhrase(entry recipes.Act) string {
	if role, _, _ := strings.Cut(entry.Before, " "); entry.Do == recipes.ActBreak && entry.After == "" { // older versions omit the role
		if phrase, ok := breakPhrases[recipes.Role(role)]; ok {
			return phrase
		}
	}
	for _, a := range slices.Concat(For(entry.Kind, live.Backend{}), All()) {
		if phrase, ok := a.Audit[entry.Do]; ok {
			return phrase
		}
	}
	return ""
}

// An Outcome describes what an action has done.
type Outcome struct {
	Count     int  // items that were changed, or frozen locks that are still held
	Remaining int  // items that remained when the action timed out, or freezes that still cover the name
	Ignoring  int  // processes that ignore the freeze
	Skipped   int  // items that had been changed by others
	Waiter    bool // a waiter was removed instead of a holder
	Pending   bool // the action takes effect later, if at all
	Unaudited bool // the audit entry could not be written

	task *task // the part of the action that continues in the background, or nil
}

// Query encodes the outcome of a as URL parameters for the object's page.
func (o Outcome) Query(a *Action) string {
	q := url.Values{"done": {a.Name}}
	if o.Waiter {
		q.Set("waiter", "1")
	}
	if o.Pending {
		q.Set("pending", "1")
	}
	if o.Unaudited {
		q.Set("unaudited", "1")
	}
	for name, n := range map[string]int{"count": o.Count, "left": o.Remaining, "passed": o.Skipped, "ignoring": o.Ignoring} {
		if n > 0 {
			q.Set(name, strconv.Itoa(n))
		}
	}
	return q.Encode()
}

// DoneMessage returns the confirmation for the outcome that [Outcome.Query] encoded, or "". Anyone can craft a URL, so
// the message contains no text from the query.
func DoneMessage(q url.Values, kind recipes.Kind) string {
	name := q.Get("done")
	a := cmp.Or(Find(name, kind, live.Backend{}), find(All(), name)) // the action may have changed the object's kind
	if a == nil {
		return ""
	}
	number := func(name string) int {
		n, _ := strconv.Atoi(q.Get(name))
		return max(n, 0)
	}
	message := a.Done(Outcome{
		Count: number("count"), Remaining: number("left"), Skipped: number("passed"), Ignoring: number("ignoring"),
		Waiter: q.Get("waiter") != "", Pending: q.Get("pending") != "",
	})
	if q.Get("unaudited") != "" {
		message += " Warning: this action could not be written to the audit log. The console's log has the cause."
	}
	return message
}

// unless returns the explanation for [Action.Unavailable] if the action's precondition is not met.
func unless(met bool, explanation string) string {
	if met {
		return ""
	}
	return explanation
}

// fixed returns a function for [Action.Describe] or [Action.Done] that always returns text.
func fixed[T any](text string) func(T) string { return func(T) string { return text } }
