package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/internal/when"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// An act is something that people can do to an object by hand.
type act struct {
	do     string // its name in addresses and forms
	title  string // of its page, and of what leads there
	verb   access.Verb
	kinds  []recipes.Kind // that it is for; KindLock are all locks
	danger bool           // it takes something from others, or for good
	run    func(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error)
	shell  func(d *actRequest) string // the lockctl command that does it
}

var stored = []recipes.Kind{ // kinds of which something stays stored
	recipes.KindSemaphore, recipes.KindJob, recipes.KindQueue, recipes.KindRegister, recipes.KindCounter, recipes.KindLatch,
	recipes.KindDoubleBarrier, recipes.KindOnce, recipes.KindLimiter,
}

// acts are all there are, in the order in which they are offered.
func acts() []act {
	kinds := func(kinds ...recipes.Kind) []recipes.Kind { return kinds }
	return []act{
		{"ask", "Request release", access.Ask, kinds(recipes.KindLock), false, nil, (*actRequest).askCommand},
		{"permits", "Set permits", access.Configure, kinds(recipes.KindSemaphore), false, setPermits, (*actRequest).permitsCommand},
		{"requeue", "Requeue", access.Requeue, kinds(recipes.KindQueue), false, changeItems, (*actRequest).itemsCommand},
		{"delete", "Delete items", access.Delete, kinds(recipes.KindQueue), true, changeItems, (*actRequest).itemsCommand},
		{"pause", "Pause", access.Configure, kinds(recipes.KindQueue), false, pauseQueue, (*actRequest).pauseCommand},
		{"resume", "Resume", access.Configure, kinds(recipes.KindQueue), false, resumeQueue, (*actRequest).resumeCommand},
		{"limit", "Change limit", access.Configure, kinds(recipes.KindLimiter), false, setLimit, (*actRequest).limitCommand},
		{"lift", "Lift barrier", access.Configure, kinds(recipes.KindBarrier), false, changeBarrier, (*actRequest).barrierCommand},
		{"set", "Set barrier", access.Configure, kinds(recipes.KindBarrier), false, changeBarrier, (*actRequest).barrierCommand},
		{"value", "Set value", access.Configure, kinds(recipes.KindRegister), false, setValue, (*actRequest).valueCommand},
		{"break", "Break", access.Break, kinds(recipes.KindLock), true, breakLock, (*actRequest).breakCommand},
		{"remove", "Remove", access.Delete, stored, true, removeObject, (*actRequest).removeCommand},
	}
}

// forKind returns the action with the title that it has for an object of the given kind.
func (a act) forKind(kind recipes.Kind) act {
	switch {
	case a.do != "remove":
	case kind == recipes.KindOnce: // "Remove once" would read as "remove one time"
		a.title += " stored results"
	default:
		a.title += " " + string(kind)
	}
	return a
}

// worksOnLeases reports whether a backend that has locks only supports the action.
func (a act) worksOnLeases() bool { return a.do == "break" }

// fits reports whether it can be done to objects of a kind on a backend.
func (a act) fits(kind recipes.Kind, b Backend) bool {
	if b.LocksOnly && !a.worksOnLeases() {
		return false
	}
	return slices.Contains(a.kinds, kind) || kind.Family() == recipes.KindLock && slices.Contains(a.kinds, recipes.KindLock)
}

func breakLock(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	if typed := d.get("typed"); typed != d.object.Name && typed != termtext.Escape(d.object.Name) {
		return outcome{}, invalidField("typed", "The name you typed does not match the lock's name. The lock was not broken.")
	}
	id, token := d.entry()
	for range 2 {
		lock, err := c.Inspect(ctx, d.object.Name)
		if err != nil {
			return outcome{}, err
		}
		i := slices.IndexFunc(lock.Entries, func(e recipes.Entry) bool { return e.ID == id && statejson.Token(e.Token) == token })
		switch {
		case i >= 0:
		case id == "" && len(lock.Holders()) > 0:
			d.found(lock)
			return outcome{}, invalidField("entry", "The entry field is required. It selects the holder or waiter to remove.")
		case token == "" && slices.ContainsFunc(lock.Entries, func(e recipes.Entry) bool { return e.ID == id }):
			return outcome{}, invalidField("token", "The token field is required. Set it to the fencing token of the entry to remove.")
		default:
			return outcome{}, d.changedHands(lock)
		}
		if err = c.Break(ctx, d.object.Name, lock.Entries[i], d.reason()); !errors.Is(err, recipes.ErrConflict) {
			return outcome{waiter: i >= lock.Holding}, err
		}
	}
	return outcome{}, heldProblem("The lock keeps changing hands, so it was not broken.")
}

// entryValue is how the page names an entry that was seen.
func entryValue(e recipes.Entry) string { return e.ID + " " + statejson.Token(e.Token) }

// entry is the ID and the token of the entry that was chosen. Programs may send them apart.
func (d *actRequest) entry() (id, token string) {
	id = d.get("entry")
	if d.form.Has("token") {
		return id, d.get("token")
	}
	if at := strings.LastIndexByte(id, ' '); at >= 0 {
		return id[:at], id[at+1:]
	}
	return id, ""
}

// changedHands says who has a lock now, and has the page show that.
func (d *actRequest) changedHands(lock recipes.Object) error {
	d.found(lock)
	d.form.Del("entry")
	d.form.Del("typed")
	holders := lock.Holders()
	if len(holders) == 0 {
		return goneProblem("The lock is no longer held, so there was nothing to break.")
	}
	p := heldProblem("The lock has changed hands, so it was not broken. The current holder is %s.", escape(holders[0].Owner.String(), maxShown))
	p.holder = &holders[0]
	return p
}

func setPermits(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(d.get("permits")), 10, 32)
	if err != nil || n < 1 {
		return outcome{}, invalidField("permits", "The number of permits must be between 1 and %d.", math.MaxInt32)
	}
	return outcome{}, c.SetPermits(ctx, d.object.Name, int(n), d.reason())
}

// letters are the dead letters that are wanted: all, or those that have failed for a reason.
func (d *actRequest) letters(o recipes.Object) (ids []string) {
	s, _ := o.State.(recipes.QueueState)
	for _, item := range s.Items {
		if item.Dead != "" && failedFor(item.LastError, d.get("error")) {
			ids = append(ids, item.ID)
		}
	}
	return ids
}

// seen is how many of the letters that are wanted were shown: the number in front of their reason.
func (d *actRequest) seen() int {
	for _, field := range d.form["seen"] {
		count, text, _ := strings.Cut(field, " ")
		if n, err := strconv.Atoi(count); err == nil && (text == d.get("error") || text == reasonOf(d.get("error"))) {
			return n
		}
	}
	return 0
}

// changeItems requeues or deletes those that were chosen, or all that are wanted. It does as many as there is time for.
func changeItems(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	ids, do := d.form["item"], recipes.ActRequeue
	if d.do == "delete" {
		do = recipes.ActRemove
	}
	if len(ids) == 0 {
		objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: d.object.Name})
		if err != nil {
			return outcome{}, err
		}
		for _, o := range objects {
			d.found(o)
			ids = d.letters(d.object)
		}
		if d.do == "delete" && len(ids) > d.seen() {
			return outcome{}, heldProblem("The number of matching dead letters has grown to %d since the page was loaded. Nothing was deleted.", len(ids))
		}
	}
	if len(ids) == 0 {
		return outcome{}, goneProblem("No matching dead letters remain.")
	}
	done, passed, err := c.Sweep(ctx, d.object.Name, do, ids, d.reason())
	switch {
	case done > 0: // what is left can be done next
		return outcome{count: done, passed: passed, left: len(ids) - done - passed}, nil
	case err == nil:
		return outcome{}, heldProblem("Nothing was changed, because the items have been modified or are claimed by workers.")
	}
	return outcome{}, err
}

// duration reads a field, "" for none.
func (d *actRequest) duration(field string) (time.Duration, error) {
	text := strings.TrimSpace(d.get(field))
	if text == "" {
		return 0, nil
	}
	if length, ok := when.Duration(text); ok {
		return length, nil
	}
	return 0, invalidField(field, "“%s” is not a valid duration. Use a value such as 15m, 2h or 1d.", escape(text, maxShown))
}

func pauseQueue(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	length, err := d.duration("for")
	if err != nil {
		return outcome{}, err
	}
	return outcome{}, c.Pause(ctx, d.object.Name, recipes.PauseOptions{For: length, Reason: d.reason()})
}

func resumeQueue(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	pause, err := c.Resume(ctx, d.object.Name, d.reason())
	if err == nil && pause == nil {
		err = goneProblem("This queue is not paused.")
	}
	return outcome{}, err
}

func setLimit(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	rate, err := ratelimit.ParseRate(strings.TrimSpace(d.get("rate")))
	if err != nil {
		return outcome{}, invalidField("rate", "“%s” is not a valid rate. Use a value such as 100/s, 5/10m or 1000/h.", escape(d.get("rate"), maxShown))
	}
	burst := int64(0)
	if text := strings.TrimSpace(d.get("burst")); text != "" {
		if burst, err = strconv.ParseInt(text, 10, 64); err != nil || burst < 1 {
			return outcome{}, invalidField("burst", "The burst must be a whole number of at least 1.")
		}
	}
	_, _, err = c.SetLimit(ctx, d.object.Name, func(before ratelimit.State) (ratelimit.Config, error) {
		next := before.Config
		next.Rate, next.Burst = rate, burst
		return next, next.Validate()
	}, d.reason())
	return outcome{}, err
}

func changeBarrier(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	return outcome{}, c.SetBarrier(ctx, d.object.Name, d.do == "set", d.reason())
}

func setValue(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	version, err := strconv.ParseUint(d.get("version"), 10, 64)
	if err != nil {
		return outcome{}, invalidField("version", "The version must be the register's current version, or 0 for a new register.")
	}
	// Forms have other line breaks than those who read the value.
	value, err := operate.ParseValue([]byte(strings.ReplaceAll(d.get("value"), "\r\n", "\n")), false)
	if err != nil {
		return outcome{}, err
	}
	now, err := c.SetValue(ctx, d.object.Name, value, &version, d.reason())
	if errors.Is(err, recipes.ErrConflict) {
		written := recipes.Written{Version: now.Version, By: now.By, At: now.At}
		d.found(recipes.Object{Kind: recipes.KindRegister, Name: d.object.Name, State: recipes.RegisterState{Written: written, Value: now.Value}})
		d.form.Set("version", strconv.FormatUint(now.Version, 10))
		return outcome{}, heldProblem("The value has changed since you loaded the page, so nothing was written. Submit again to overwrite the current value.")
	}
	return outcome{}, err
}

func removeObject(ctx context.Context, c *operate.Client, d *actRequest) (outcome, error) {
	var err error
	switch {
	case d.object.State == nil:
		return outcome{}, goneProblem("This object has no stored state to remove.")
	case d.object.Kind == recipes.KindLatch:
		err = c.RemoveLatch(ctx, d.object.Name, d.reason())
	default:
		err = c.Remove(ctx, d.object, d.reason())
	}
	if errors.Is(err, recipes.ErrConflict) {
		why := "the object is in use"
		if d.object.Kind == recipes.KindLatch {
			why = "the latch is not open, or it has just changed"
		}
		return outcome{}, heldProblem("Nothing was removed: %s.", why)
	}
	return outcome{}, err
}

// line is a command with the object's name, and the backend that it is on. The reason is not for all.
func (d *actRequest) line(command string, flags []string, more ...string) string {
	if at := d.service.recorded(); strings.Contains(at, ":") && !strings.Contains(at, " ") {
		flags = append(flags, "--backend", at)
	}
	words := append([]string{d.object.Name}, more...)
	if dash := slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "-") }); dash {
		words = append(append(flags, "--"), words...)
	} else {
		words = append(words, flags...)
	}
	for i, word := range words {
		words[i] = termtext.ShellWord(word)
	}
	return "lockctl " + command + " " + strings.Join(words, " ")
}

// why is the flag for the reason, with a word in its place that is to be replaced.
func (d *actRequest) why() []string {
	if d.reason() == "" {
		return []string{"--reason", "TEXT"}
	}
	return []string{"--reason", d.reason()}
}

// or is what a field has, or something in its place.
func (d *actRequest) or(field, other string) string {
	if text := strings.TrimSpace(d.get(field)); text != "" {
		return text
	}
	return other
}

func (d *actRequest) askCommand() string {
	return d.line("ask", append(d.why(), "--timeout", d.or("for", askDefault)))
}

func (d *actRequest) breakCommand() string {
	flags := d.why()
	if id, _ := d.entry(); id != "" {
		flags = append(flags, "--entry", id)
	}
	return d.line("break", flags)
}

func (d *actRequest) permitsCommand() string {
	return d.line("semaphore", d.why(), d.or("permits", "NUMBER"))
}

func (d *actRequest) itemsCommand() string {
	command := "queue requeue"
	if d.do == "delete" {
		command = "queue rm"
	}
	const most = 20
	if ids := d.form["item"]; len(ids) > 0 && len(ids) <= most {
		return d.line(command, d.why(), ids...)
	}
	which := `.state == "dead"`
	if why := d.get("error"); strings.Contains(why, "…") {
		which += " and (.last_error // \"\" | test(" + jsonText(reasonPattern(why)) + "))"
	} else if why != "" {
		which += " and .last_error == " + jsonText(why)
	}
	return fmt.Sprintf("%s | jq -r %s | xargs -r %s", d.line("queue ls", []string{"-o", "json"}),
		termtext.ShellWord("select("+which+").id"), d.line(command, d.why()))
}

func jsonText(text string) string {
	data, err := json.Marshal(text)
	if err != nil { // a string always encodes
		panic(err)
	}
	return string(data)
}

func (d *actRequest) pauseCommand() string {
	flags := d.why()
	if text := d.or("for", ""); text != "" {
		flags = append(flags, "--for", text)
	}
	return d.line("queue pause", flags)
}

func (d *actRequest) resumeCommand() string { return d.line("queue resume", nil) }

func (d *actRequest) limitCommand() string {
	return d.line("limit set", append(d.why(), "--rate", d.or("rate", "RATE"), "--burst", d.or("burst", "TOKENS")))
}

func (d *actRequest) barrierCommand() string { return d.line("barrier "+d.do, nil) }

func (d *actRequest) valueCommand() string {
	return d.line("cas", nil, strconv.FormatUint(d.version(), 10), d.or("value", "VALUE"))
}

func (d *actRequest) removeCommand() string {
	if d.object.Kind == recipes.KindLatch {
		return d.line("latch rm", nil)
	}
	return d.line("rm", append(d.why(), "--kind", string(d.object.Kind)))
}

// version is that of the register as it is shown.
func (d *actRequest) version() uint64 {
	w, _ := recipes.WrittenOf(d.object.State)
	return w.Version
}
