package action

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/storedtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// freezeActions are the actions whose name is the target of a freeze.
var freezeActions = []*Action{
	{
		Name: "freeze", Label: "Freeze", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindLock},
		AcceptsPrefix: true,
		Params:        []string{"for"},
		Describe:      describeFreeze,
		Fields: func(*Request) []Field {
			return []Field{FreezeScope{}, Input{
				Name: "for", Label: "Duration", Size: "8",
				Hint: "For example 15m, 2h or 1d. Leave empty to freeze until an operator ends the freeze.",
			}}
		},
		Validate: func(r *Request) error {
			if name := r.Object.Name; name != strings.TrimSpace(name) && r.Object.Gone() {
				return invalid("name", "The name starts or ends with white space, so the freeze would not cover “%s”.", escapeName(strings.TrimSpace(name)))
			}
			_, err := r.duration()
			return err
		},
		Run:     freeze,
		Command: func(r *Request) string { return r.command("freeze", r.withReason(r.optionalFlag("for")...)) },
		Done:    freezeDone,
		Audit:   map[recipes.Action]string{recipes.ActFreeze: "froze this name"},
	},
	{
		Name: "unfreeze", Label: "Unfreeze", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindLock},
		AcceptsPrefix: true, NoButton: true, // each freeze has its own link
		Describe: func(r *Request) string {
			const effect = "Waiters continue immediately and in order, unless another freeze covers their lock."
			if selected := r.describeSelected(); selected != "" {
				return "This ends " + selected + ". " + effect
			}
			if r.Form.Has("only") {
				return "The console knows of no freeze of this target with the selected reason."
			}
			return "The console knows of no freeze with exactly this name or prefix. " + effect
		},
		Run: unfreeze,
		Fields: func(r *Request) []Field {
			if !r.Form.Has("only") {
				return nil
			}
			return []Field{Hidden{"only", r.Form.Get("only")}}
		},
		Command: func(r *Request) string {
			if !r.Form.Has("only") {
				return r.command("unfreeze", r.withReason())
			}
			return r.command("unfreeze", r.withReason("--only", r.Form.Get("only")))
		},
		Done: func(o Outcome) string {
			if o.Remaining > 0 {
				return "The freeze has ended, but another freeze still covers these names."
			}
			return "The freeze has ended."
		},
		Audit: map[recipes.Action]string{recipes.ActUnfreeze: "ended the freeze"},
	},
}

// Prefix returns the prefix that a request applies to. ok is false if it applies to one object.
func (r *Request) Prefix() (prefix string, ok bool) {
	prefix, ok = recipes.Freeze{Target: r.Object.Name}.Prefix()
	return prefix, ok && r.Action.AcceptsPrefix
}

// selects reports whether f has the request's name as its target, and the reason in the field "only" if that is present.
func (r *Request) selects(f recipes.Freeze) bool {
	name, isPrefix := r.Prefix()
	other, ok := f.Prefix()
	only, _ := storedtext.Fit(r.Form.Get("only"))
	return other == name && ok == isPrefix && (!r.Form.Has("only") || f.Reason == only || f.Reason == r.Form.Get("only"))
}

// describeSelected lists the known freezes that the request selects, or returns "".
func (r *Request) describeSelected() string {
	var list []string
	for _, f := range r.Freezes {
		if r.selects(f) {
			list = append(list, "the freeze that "+describeAuthor(f))
		}
	}
	return strings.Join(list, " and ")
}

func escapeName(name string) string { return human.Escape(name, human.Short) }

func describeAuthor(f recipes.Freeze) string {
	text := escapeName(cmp.Or(f.By.User, f.By.String())) + " set"
	if f.Reason != "" {
		text += " (reason: " + human.Escape(f.Reason, 300) + ")"
	}
	return text
}

// describeFreeze spells out the scope, because a freeze that covers less than intended fails silently.
func describeFreeze(r *Request) string {
	name, isPrefix := r.Prefix()
	var text string
	switch {
	case isPrefix && name == "":
		text = "No lock, semaphore or job run on this backend is granted during the freeze. Elections and concurrency limits are not affected."
	case isPrefix:
		text = fmt.Sprintf("No lock, semaphore or job run whose name starts with “%s” is granted during the freeze. Elections and concurrency limits are not affected.", escapeName(name))
	case r.Object.Kind == recipes.KindElection:
		text = "No new leader is elected during the freeze."
	default:
		text = fmt.Sprintf("Nothing with exactly the name “%[1]s” is granted during the freeze. It does not cover names such as “%[1]s/x”.", escapeName(name))
	}
	text += " Current holders finish, and new requests wait. The freeze takes about 5 seconds to take effect."
	if selected := r.describeSelected(); selected != "" {
		text += " This target already has " + selected + ". The same reason replaces a freeze, and another reason adds one."
	}
	return text
}

func freeze(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	d, err := r.duration()
	if err != nil {
		return Outcome{}, err
	}
	options := &recipes.FreezeOptions{Reason: r.reason()}
	if d > 0 {
		options.Until = time.Now().Add(d)
	}
	result, err := c.Recipes.Freeze(ctx, r.Object.Name, options)
	switch {
	case result.Unaudited:
		c.Unnoted(err)
	case err != nil && result.Target != "":
		return Outcome{}, errorf(explain(err).Code, "The freeze is stored, but could not be confirmed: %s.", human.Escape(err.Error(), 300))
	case errors.Is(err, recipes.ErrFull):
		return Outcome{}, errorf(Conflict, "Nothing was frozen, because the backend has too many freezes. End some of them, or freeze “*”.")
	case err != nil:
		return Outcome{}, err
	}
	return Outcome{Count: len(result.Held), Ignoring: len(result.IgnoredBy)}, nil
}

func freezeDone(o Outcome) string {
	text := "The freeze is in effect."
	if o.Count > 0 {
		text += " " + human.Plural(o.Count, "lock that it covers is", "locks that it covers are") + " still held."
	}
	if o.Ignoring > 0 {
		text += " Warning: " + human.Plural(o.Ignoring, "process ignores", "processes ignore") + " freezes, because older versions and lease clients do not support them."
	}
	return text
}

func unfreeze(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	ended, err := c.Recipes.UnfreezeFunc(ctx, r.Object.Name, r.reason(), r.selects)
	if err != nil && len(ended) > 0 {
		c.Unnoted(err)
	} else if err != nil {
		return Outcome{}, err
	}
	name, _ := r.Prefix()
	wider := slices.DeleteFunc(slices.Clone(r.Freezes), func(f recipes.Freeze) bool { return r.selects(f) || !f.Covers(r.Object.Kind, name) })
	switch {
	case len(ended) > 0:
		return Outcome{Remaining: len(wider)}, nil
	case r.Form.Has("only"):
		return Outcome{}, errorf(Gone, "The selected freeze has already ended, so nothing was changed.")
	case len(wider) > 0:
		return Outcome{}, errorf(Conflict, "Nothing was unfrozen. The freeze of “%s” covers this name, and can only be ended as a whole.", escapeName(wider[0].Target))
	}
	return Outcome{}, errorf(Gone, "No freeze has exactly this name or prefix. It may have ended already.")
}
