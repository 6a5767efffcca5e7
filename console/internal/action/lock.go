package action

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

const (
	defaultAskTimeout = "10m"
	maxAskTimeout     = 24 * time.Hour
)

// lockActions are the actions on locks, including semaphores, elections and jobs.
var lockActions = []*Action{
	{
		Name: "ask", Label: "Request release", Permission: access.Ask, Kinds: []recipes.Kind{recipes.KindLock},
		Params:         []string{"for"},
		NotifiesHolder: true,
		Unavailable:    whyNoRequest, Strict: true,
		Describe: fixed[*Request]("The lock's holders receive your release request and decide whether to honor it. " +
			"The request stays active until they release the lock or the timeout expires."),
		Fields: func(r *Request) []Field {
			if r.DeniedReason != "" {
				return []Field{Participants{}}
			}
			return []Field{Participants{}, Input{
				Name: "for", Label: "Timeout", Hint: "How long the request stays active, such as 15m, 2h or 1d.",
				Default: defaultAskTimeout, Size: "8",
			}}
		},
		Validate: func(r *Request) error {
			timeout, err := r.duration()
			if timeout > maxAskTimeout {
				return invalid("for", "The timeout must not exceed %d hours.", maxAskTimeout/time.Hour)
			}
			return err
		},
		Run: requestRelease,
		Command: func(r *Request) string {
			return r.command("ask", r.withReason("--timeout", cmp.Or(r.value("for"), defaultAskTimeout)))
		},
		Done:  fixed[Outcome]("The release request was sent."),
		Audit: map[recipes.Action]string{recipes.ActAsk: "requested release"},
	},
	{
		Name: "permits", Label: "Set permits", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindSemaphore},
		Params: []string{"permits"},
		Describe: func(r *Request) string {
			held := 0
			for _, e := range r.Object.Holders() {
				held += e.Permits
			}
			return human.Plural(held, "permit is", "permits are") + " currently held. Raising the number of permits admits waiters. " +
				"Lowering it does not take permits away from current holders."
		},
		Fields: func(r *Request) []Field {
			s, _ := r.Object.State.(recipes.SemaphoreState)
			return []Field{Input{
				Name: "permits", Label: "Permits", Default: strconv.Itoa(max(s.Limit, 1)),
				Min: "1", Max: strconv.Itoa(math.MaxInt32), Required: true,
			}}
		},
		Run: setPermits,
		Command: func(r *Request) string {
			return r.command("semaphore", r.withReason(), cmp.Or(r.value("permits"), "NUMBER"))
		},
		Done: fixed[Outcome]("The number of permits was changed."),
	},
	{
		Name: "break", Label: "Break", Permission: access.Break, Kinds: []recipes.Kind{recipes.KindLock},
		Params:   []string{"entry", "token", "typed", "now"},
		OnLeases: true, Destructive: true, NotifiesHolder: true, Strict: true,
		Unavailable: func(o recipes.Object, _ time.Time) string {
			return unless(len(o.Entries) > 0, "The lock has no holder or waiter to remove.")
		},
		Describe: describeBreak,
		Fields: func(r *Request) []Field {
			if r.DeniedReason != "" {
				return []Field{Participants{}}
			}
			return []Field{Participants{Selectable: true}, whenField, Input{
				Name: "typed", Label: "Lock name", Hint: "Type " + human.Escape(r.Object.Name, human.Long) + " to confirm.",
				Required: true, Verbatim: true,
			}}
		},
		Run: breakLock,
		Command: func(r *Request) string {
			flags := r.withReason()
			if id, _ := r.Entry(); id != "" {
				flags = append(flags, "--entry", id)
			}
			if r.value("now") == "true" {
				flags = append(flags, "--now")
			}
			return r.command("break", flags)
		},
		Done: func(o Outcome) string {
			switch {
			case o.Pending:
				return "The break takes effect when the process has stopped, or its TTL or detached hold has ended."
			case o.Waiter:
				return "The waiter was removed from the wait queue."
			}
			return "The lock was broken."
		},
		Audit: map[recipes.Action]string{recipes.ActBreak: "broke the lock or removed a waiter"},
	},
}

var breakPhrases = map[recipes.Role]string{recipes.RoleHolder: "broke the lock", recipes.RoleWaiter: "removed a waiter"}

// whyNoRequest explains why no process would receive a release request.
func whyNoRequest(o recipes.Object, _ time.Time) string {
	switch holders := o.Holders(); {
	case len(holders) == 0:
		return "The lock is not held, so no process would receive a release request."
	case holders[0].IsDetached():
		return "The hold is detached, so no process would receive a release request. Wait until the lock is released or expires, or break it."
	case holders[0].IsLease():
		return "The holder uses a lease client, which cannot receive release requests. Wait for the holder to finish, or break the lock."
	}
	return ""
}

// requestRelease asks the holders of a lock to release it. A request lasts only while its sender waits, so the waiting
// continues in the background.
func requestRelease(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	lock, err := c.Inspect(ctx, r.Object.Name)
	if err != nil {
		return Outcome{}, err
	}
	if len(lock.Holders()) == 0 {
		r.update(lock)
		return Outcome{}, errorf(Gone, "The lock is no longer held, so no request was sent.")
	}
	if why := whyNoRequest(lock, r.Now); why != "" {
		r.update(lock)
		return Outcome{}, errorf(Conflict, "No request was sent. %s", why)
	}
	timeout, _ := r.duration() // checked by Validate
	if timeout == 0 {
		timeout, _ = time.ParseDuration(defaultAskTimeout)
	}
	reason := r.reason()
	ask := func(ctx context.Context) error { return c.Ask(ctx, lock, reason, nil) }
	return Outcome{task: &task{pluralNoun: "release requests", timeout: timeout, run: ask}}, nil
}

func setPermits(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	n, err := parse.IntBetween(r.value("permits"), 1, math.MaxInt32)
	if err != nil {
		return Outcome{}, invalid("permits", "The number of permits must be between 1 and %d.", math.MaxInt32)
	}
	return Outcome{}, c.SetPermits(ctx, r.Object.Name, n, r.reason())
}

// HolderMissesNotices reports whether a lock on a full store has a detached hold, or is held by a lease client.
func (r *Request) HolderMissesNotices() bool {
	return r.Object.Holding > 0 && (r.Object.Entries[0].IsLease() || r.Object.Entries[0].IsDetached())
}

func describeBreak(r *Request) string {
	const waiter = "A selected waiter is removed from the wait queue, or loses the lock if it has acquired it by then. " +
		"If the selected process has released the lock or left the wait queue by the time you confirm, the action is canceled."
	if r.Object.Holding == 0 {
		return waiter
	}
	var delay time.Duration
	for _, e := range r.Object.Holders() {
		delay = max(delay, e.BreakDelay(r.Now))
	}
	switch holder, longest := r.Object.Entries[0], human.Compact(delay); {
	case !holder.CanConfirmBreak():
		return "The holder uses another library, so it cannot be told to stop. Stop it yourself, and then break the lock without waiting. " + waiter
	case holder.IsDetached():
		return "The hold is detached. A break stops its renewals, and any command that runs under lockctl hold. " +
			"The lock stays held until its owner releases it, or for up to " + longest + ". " + waiter
	case r.Backend.Leases || holder.IsLease():
		return "The holder finds out at its next renewal. The lock stays held until the holder has stopped, or for up to " + longest + ". " + waiter
	default:
		return "The selected holder is notified. The lock stays held until the holder has stopped, or for up to " + longest +
			" if it does not respond. " + waiter
	}
}

// whenField lets the user skip the wait for the holder.
var whenField = Choice{
	Name: "now", Label: "Free the lock", Default: "false",
	Options: []Option{{"false", "After the holder has stopped"}, {"true", "Now, without waiting"}},
	Hint:    "Without the wait, the next holder can start while this one is still working. Only a fencing token can then reject its writes.",
}

// breakEntry breaks an entry. The break outlasts the request, so it stops waiting once the holder has missed its grace period.
func breakEntry(ctx context.Context, c *operate.Client, r *Request, entry recipes.Entry) (pending bool, _ error) {
	switch r.value("now") {
	case "true":
		return false, c.BreakNow(ctx, r.Object.Name, entry, r.reason())
	case "false", "":
	default:
		return false, invalid("now", "The now field must be true or false.")
	}
	ctx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	ctx, cancel := detach.WithTimeout(ctx, Timeout, func(string) { stopWaiting() })
	defer cancel()
	err := c.Break(ctx, r.Object.Name, entry, r.reason())
	if errors.Is(err, recipes.ErrNotNotified) {
		return false, errorf(Conflict, "The lock was not broken, because its holder uses another library or the backend is out of space. "+
			"Make sure that the holder has stopped, and then break the lock without waiting.")
	}
	if _, pending = errors.AsType[*recipes.BreakPendingError](err); pending {
		return true, nil
	}
	return false, err
}

// breakLock breaks exactly the entry that the user selected. It retries once if the lock changes during the attempt.
func breakLock(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	if !termtext.Confirms(r.Form.Get("typed"), r.Object.Name) {
		return Outcome{}, invalid("typed", "The name you typed does not match the lock's name. The lock was not broken.")
	}
	id, token := r.Entry()
	for range 2 {
		lock, err := c.InspectEntry(ctx, r.Object.Name, id)
		if err != nil {
			return Outcome{}, err
		}
		i := slices.IndexFunc(lock.Entries, func(e recipes.Entry) bool { return e.ID == id && statejson.Token(e.Token) == token })
		switch {
		case i >= 0:
		case id == "" && len(lock.Holders()) > 0:
			r.update(lock)
			return Outcome{}, invalid("entry", "The entry field is required. It selects the holder or waiter to remove.")
		case token == "" && slices.ContainsFunc(lock.Entries, func(e recipes.Entry) bool { return e.ID == id }):
			return Outcome{}, invalid("token", "The token field is required. Set it to the fencing token of the entry to remove.")
		default:
			return Outcome{}, changedHands(r, lock)
		}
		pending, err := breakEntry(ctx, c, r, lock.Entries[i])
		if !errors.Is(err, recipes.ErrConflict) {
			return Outcome{Waiter: i >= lock.Holding, Pending: pending}, err
		}
	}
	return Outcome{}, errorf(Conflict, "The lock keeps changing hands, so it was not broken.")
}

// EntryValue returns the value of the field "entry" that selects a holder or waiter.
func EntryValue(e recipes.Entry) string { return e.ID + " " + statejson.Token(e.Token) }

// Entry returns the ID and the fencing token of the selected entry. API clients may send the token in its own field.
func (r *Request) Entry() (id, token string) {
	id = r.Form.Get("entry")
	if r.Form.Has("token") {
		return id, r.Form.Get("token")
	}
	if at := strings.LastIndexByte(id, ' '); at >= 0 {
		return id[:at], id[at+1:]
	}
	return id, ""
}

// changedHands returns the error for a selected entry that no longer exists, and resets the form.
func changedHands(r *Request, lock recipes.Object) error {
	r.update(lock)
	r.Form.Del("entry")
	r.Form.Del("typed")
	holders := lock.Holders()
	if len(holders) == 0 {
		return errorf(Gone, "The lock is no longer held, so there was nothing to break.")
	}
	err := errorf(Conflict, "The lock has changed hands, so it was not broken. The current holder is %s.", human.Escape(holders[0].Owner.String(), human.Short))
	err.Holder = &holders[0].Owner
	return err
}
