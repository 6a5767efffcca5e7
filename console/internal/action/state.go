package action

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// stateActions are the actions on stored state, other than that of queues and semaphores.
var stateActions = []*Action{
	limitAction,
	{
		Name: "lift", Label: "Lift barrier", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindBarrier},
		Unavailable: func(o recipes.Object, _ time.Time) string { return unless(o.State != nil, "This barrier is not set.") },
		Describe:    fixed[*Request]("All waiters pass the barrier, and processes that arrive later do not wait."),
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			return Outcome{}, c.SetBarrier(ctx, r.Object.Name, false, r.reason())
		},
		Command: func(r *Request) string { return r.command("barrier lift", nil) },
		Done:    fixed[Outcome]("The barrier was lifted."),
	},
	{
		Name: "set", Label: "Set barrier", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindBarrier},
		Unavailable: func(o recipes.Object, _ time.Time) string {
			return unless(o.State == nil, "This barrier is already set.")
		},
		Describe: fixed[*Request]("Processes that reach the barrier wait until it is lifted."),
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			return Outcome{}, c.SetBarrier(ctx, r.Object.Name, true, r.reason())
		},
		Command: func(r *Request) string { return r.command("barrier set", nil) },
		Done:    fixed[Outcome]("The barrier was set."),
	},
	{
		Name: "value", Label: "Set value", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindRegister},
		Params: []string{"value", "version"},
		Describe: func(r *Request) string {
			if s, _ := r.Object.State.(recipes.RegisterState); s.Hidden {
				return "You do not have permission to see the current value. Your value replaces it, unless it has changed since you loaded this page."
			}
			return "Your value replaces the current one, unless the register has changed since you loaded this page. " +
				"Valid JSON is stored as JSON, and any other text is stored as a string."
		},
		Fields: func(r *Request) []Field {
			w, _ := recipes.WrittenOf(r.Object.State)
			return []Field{Document{Name: "value", Label: "Value", Current: editableValue(r), Version: w.Version}}
		},
		Run: setValue, Command: casCommand,
		Done: fixed[Outcome]("The value was written."),
	},
	{
		Name: "remove", Permission: access.Delete, Destructive: true,
		Kinds: []recipes.Kind{
			recipes.KindSemaphore, recipes.KindJob, recipes.KindQueue, recipes.KindRegister, recipes.KindCounter,
			recipes.KindLatch, recipes.KindDoubleBarrier, recipes.KindOnce, recipes.KindLimiter,
		},
		LabelFor: func(kind recipes.Kind) string {
			if kind == recipes.KindOnce { // "Remove once" would read as "remove one time"
				return "Remove stored results"
			}
			return "Remove " + string(kind)
		},
		Unavailable: whyNoRemoval, Strict: true,
		Describe: fixed[*Request]("The object's stored state is removed permanently, unless the object is in use."),
		Fields:   func(*Request) []Field { return []Field{CurrentState{}} },
		Run:      removeObject,
		Command: func(r *Request) string {
			if r.Object.Kind == recipes.KindLatch {
				return r.command("latch rm", nil)
			}
			return r.command("rm", r.withReason("--kind", string(r.Object.Kind)))
		},
		Done:  fixed[Outcome]("The stored state was removed."),
		Audit: map[recipes.Action]string{recipes.ActRemove: "removed"},
	},
}

// editableValue returns a register's value as indented JSON, with invisible characters written as JSON escapes.
func editableValue(r *Request) string {
	s, _ := r.Object.State.(recipes.RegisterState)
	var b bytes.Buffer
	if !r.SeesValues || json.Indent(&b, s.Value, "", "  ") != nil {
		return ""
	}
	var out strings.Builder
	for _, c := range b.String() {
		switch {
		case c == '\n' || c == ' ' || termtext.Escape(string(c)) == string(c):
			out.WriteRune(c)
		case c == utf8.RuneError || c <= 0xffff:
			fmt.Fprintf(&out, `\u%04x`, c)
		default:
			high, low := utf16.EncodeRune(c)
			fmt.Fprintf(&out, `\u%04x\u%04x`, high, low)
		}
	}
	return out.String()
}

// enteredValue returns the field "value". Browsers submit line breaks as CRLF.
func enteredValue(r *Request) []byte {
	return []byte(strings.ReplaceAll(r.Form.Get("value"), "\r\n", "\n"))
}

// valueArgument returns the argument with which "lockctl cas" stores the entered value, and whether it needs --text.
func valueArgument(r *Request) (value string, text bool) {
	var compact bytes.Buffer
	switch entered := enteredValue(r); {
	case !r.Form.Has("value"):
		return "VALUE", false
	case json.Compact(&compact, entered) != nil:
		return string(entered), false
	case compact.Bytes()[0] == '"' && json.Unmarshal(entered, &value) == nil:
		return value, true
	}
	return compact.String(), false
}

// casCommand returns the command that is equivalent to the action "value".
func casCommand(r *Request) string {
	value, text := valueArgument(r)
	var flags []string
	if text || value == "-" {
		flags = []string{"--text"}
	}
	command := r.command("cas", flags, cmp.Or(r.value("version"), "VERSION"), value)
	if value == "-" { // which selects the standard input
		return "printf %s - | " + command
	}
	return command
}

func setValue(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	version, err := strconv.ParseUint(r.Form.Get("version"), 10, 64)
	if err != nil {
		return Outcome{}, invalid("version", "The version must be the register's current version, or 0 for a new register.")
	}
	if !r.Form.Has("value") {
		return Outcome{}, invalid("value", "The value field is required. To store an empty string, send an empty field.")
	}
	value, err := operate.ParseDocument(enteredValue(r))
	if err != nil {
		return Outcome{}, err
	}
	current, err := c.SetValue(ctx, r.Object.Name, value, &version, r.reason())
	if errors.Is(err, recipes.ErrConflict) {
		written := recipes.Written{Version: current.Version, By: current.By, At: current.At}
		r.update(recipes.Object{Kind: recipes.KindRegister, Name: r.Object.Name, State: recipes.RegisterState{Written: written, Value: current.Value}})
		r.Form.Set("version", strconv.FormatUint(current.Version, 10))
		return Outcome{}, errorf(Conflict, "The value has changed since you loaded the page, so nothing was written. Submit again to overwrite the current value.")
	}
	return Outcome{}, err
}

// whyNoRemoval explains why an object's stored state can't be removed.
func whyNoRemoval(o recipes.Object, _ time.Time) string {
	switch latch, isLatch := o.State.(recipes.LatchState); {
	case o.State == nil:
		return "This object has no stored state to remove."
	case isLatch:
		return unless(latch.Left == 0, "This latch cannot be removed until it is open.")
	}
	return unless(len(o.Entries) == 0, "This object cannot be removed while it is in use.")
}

func removeObject(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	var err error
	switch {
	case r.Object.State == nil:
		return Outcome{}, errorf(Gone, "This object has no stored state to remove.")
	case r.Object.Kind == recipes.KindLatch:
		err = c.RemoveLatch(ctx, r.Object.Name, r.reason())
	default:
		err = c.Remove(ctx, r.Object, r.reason())
	}
	if errors.Is(err, recipes.ErrConflict) {
		why := "the object is in use"
		if r.Object.Kind == recipes.KindLatch {
			why = "the latch is not open, or it has just changed"
		}
		return Outcome{}, errorf(Conflict, "Nothing was removed: %s.", why)
	}
	return Outcome{}, err
}
