package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// actModel is the page that says what would be done, and asks whether it is to be.
type actModel struct {
	pageModel
	*actRequest
	Name    text
	Object  string   // the address of the object's page
	Problem *problem // why it was not done, or nil
	Refusal string   // why the visitor can't do it here, "" if it can be done
}

// value is what a field has: what was typed, or what is there now.
func (m actModel) value(field, now string) string {
	if m.form.Has(field) {
		return m.form.Get(field)
	}
	return now
}

// wrong reports whether a field is why nothing was done.
func (m actModel) wrong(field string) bool { return m.Problem != nil && m.Problem.field == field }

// participant is one who holds a lock or waits for it.
type participant struct {
	Value  string
	Owner  ownerView
	Holds  bool
	Since  string
	Chosen bool
}

// participants are those who hold the lock, and some of those who wait.
func (m actModel) participants() []participant {
	o := m.object
	var all []participant
	for i, e := range o.Entries[:min(len(o.Entries), o.Holding+shownWaiters)] {
		c := participant{Value: entryValue(e), Owner: ownerOf(e), Holds: i < o.Holding}
		since := e.Since
		if c.Holds && i < len(o.HoldingSince) {
			since = o.HoldingSince[i]
		}
		c.Since = m.since(since)
		id, token := m.entry()
		c.Chosen = c.Value == id+" "+token || id == "" && c.Holds && o.Holding == 1
		all = append(all, c)
	}
	return all
}

func (m actModel) since(t time.Time) string {
	if t.IsZero() {
		return "since an unknown time"
	}
	return fmt.Sprintf("since %s UTC (%s)", stamp(t), span(m.now.Sub(t)))
}

// behind is how many more wait than are listed.
func (m actModel) behind() int { return len(m.object.Entries) - len(m.participants()) }

// plan describes what the action will do.
func (m actModel) plan() string {
	switch m.do {
	case "ask":
		return "The lock's holders receive your release request and decide whether to honor it. " +
			"The request stays active until they release the lock or the timeout expires."
	case "break":
		return m.breakPlan()
	case "permits":
		held := newObjectView(&card{object: m.object, hub: &hub{}}, m.now).permits().Full
		return plural(held, "permit is", "permits are") + " currently held. Raising the number of permits admits waiters. " +
			"Lowering it does not take permits away from current holders."
	case "requeue":
		return "The dead letters are returned to the queue, and their attempt counts are reset."
	case "delete":
		return "The items are deleted permanently. Items that a worker has claimed are not deleted."
	case "pause":
		return "Workers stop receiving items, but can finish the items that they have claimed. Producers can still add items."
	case "resume":
		return "Workers start receiving items again immediately."
	case "limit":
		return "All processes that use the limiter apply the new limit within a second."
	case "lift":
		return "All waiters pass the barrier, and processes that arrive later do not wait."
	case "set":
		return "Processes that reach the barrier wait until it is lifted."
	case "value":
		if s, _ := m.object.State.(recipes.RegisterState); s.Hidden {
			return "You do not have permission to see the current value. Your value replaces it, unless it has changed since you loaded this page."
		}
		return "Your value replaces the current one, unless the register has changed since you loaded this page. " +
			"Valid JSON is stored as JSON, and any other text is stored as a string."
	}
	return "The object's stored state is removed permanently, unless the object is in use. Current state: " +
		newObjectView(&card{object: m.object, hub: &hub{}}, m.now).summary().Shown
}

// breakPlan describes a break. Only coordination stores can notify the holder.
func (m actModel) breakPlan() string {
	const unchanged = " If the selected process has released the lock or stopped waiting by the time you confirm, the action is canceled."
	if m.service.LocksOnly {
		return "Breaking the lock deletes the holder's lease, so another process can acquire the lock immediately. " +
			"This store cannot notify the holder, which keeps working until its next lease renewal fails (within a quarter of its TTL). " +
			"Until then, two processes may both act as the holder." + unchanged
	}
	return "The selected holder is notified and loses the lock. A selected waiter is removed from the wait queue. " +
		"A holder that is paused or unreachable may keep working until it detects the loss." + unchanged
}

// reasonHint describes where the reason goes.
func (m actModel) reasonHint() string {
	switch {
	case m.service.LocksOnly && m.visitor.console.opts.Record == nil:
		return "The holder does not see the reason, and it is not saved because this console does not record history."
	case m.service.LocksOnly:
		return "Saved in the audit log. The holder does not see the reason."
	case m.do == "ask" || m.do == "break":
		return "Sent to the holder and saved in the audit log."
	}
	return "Saved in the audit log."
}

// chosen are the items that were chosen.
func (m actModel) chosen() []string { return m.form["item"] }

// A group are the dead letters with the same last error.
type group struct {
	Error string // "" for all
	Count int
}

const maxGroups = 50

// groups are all dead letters, and those that have failed for the same reason, if the visitor may know it.
func (m actModel) groups() []group {
	counts, total := map[string]int{}, 0
	s, _ := m.object.State.(recipes.QueueState)
	for _, item := range s.Items {
		if item.Dead != "" {
			total++
			counts[reasonOf(item.LastError)]++
		}
	}
	delete(counts, "")
	if wanted := m.get("error"); wanted != "" && counts[wanted] == 0 {
		counts[wanted] = len(m.letters(m.object))
	}
	all := []group{{"", total}}
	if !m.visitor.may(access.SeeValues, m.backend.Name, m.object.Name) {
		return all
	}
	byCount := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
	for _, text := range byCount[:min(len(byCount), maxGroups)] {
		all = append(all, group{text, counts[text]})
	}
	return all
}

// label is a group for people.
func (g group) label() string {
	if g.Error == "" {
		return fmt.Sprintf("All dead letters (%d)", g.Count)
	}
	return fmt.Sprintf("%s (%d)", newText(g.Error).Shown, g.Count)
}

// limiter is what a limiter allows now.
func (m actModel) limiter() (rate, burst string, window bool) {
	s, err := ratelimit.StateOf(m.object)
	if err != nil || !s.Set {
		return "", "", false
	}
	return s.Config.Rate.String(), strconv.FormatInt(s.Config.Burst, 10), s.Config.Policy == ratelimit.Window
}

// permits is how many there are now.
func (m actModel) permits() string {
	s, _ := m.object.State.(recipes.SemaphoreState)
	return strconv.Itoa(max(s.Limit, 1))
}

// document is the value of a register to be edited, with what can't be seen in it written as JSON has it.
func (m actModel) document() string {
	s, _ := m.object.State.(recipes.RegisterState)
	var b bytes.Buffer
	if !m.visitor.may(access.SeeValues, m.backend.Name, m.object.Name) || json.Indent(&b, s.Value, "", "  ") != nil {
		return ""
	}
	var out strings.Builder
	for _, r := range b.String() {
		switch {
		case r == '\n' || r == ' ' || termtext.Escape(string(r)) == string(r):
			out.WriteRune(r)
		case r == utf8.RuneError || r <= 0xffff:
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&out, `\u%04x\u%04x`, high, low)
		}
	}
	return out.String()
}

// An actLink leads from an object's page to what can be done to it.
type actLink struct {
	act
	Href    string
	Refusal string // why the visitor may not, "" for one who may
}

// actBar is what can be done to an object, for one visitor.
type actBar struct {
	Links    []actLink
	Picked   string   // the address that items are sent to that were chosen, "" if there are none to choose
	Refusals []string // each once
	Done     string   // what was just done, ""
}

func (c *Console) newActBar(ec echo.Context, v view) actBar {
	who, service := c.visitor(ec), c.services[v.backend.Name]
	o := who.hub.card(v).object
	if o.Gone() {
		o.Kind = v.object.Kind
	}
	looks := service.Act == nil || !c.changeable() // the page then has the command
	bar := actBar{Done: doneText(ec.QueryParam)}
	for _, a := range acts() {
		if !a.fits(o.Kind, service) {
			continue
		}
		l := actLink{act: a.forKind(o.Kind), Href: c.hub.site.base + actPath + "?do=" + a.do + "&" + objectQuery(v.backend.Name, o)}
		if !looks && !who.may(a.verb, v.backend.Name, o.Name) {
			l.Refusal = who.refusal(a.verb, v.backend.Name, o.Name)
			if !slices.Contains(bar.Refusals, l.Refusal) {
				bar.Refusals = append(bar.Refusals, l.Refusal)
			}
		}
		if l.picks() {
			l.Href += reasonQuery(v.reason)
		}
		if l.picks() && l.Refusal == "" {
			bar.Picked = c.hub.site.base + actPath + "?preview=1&" + objectQuery(v.backend.Name, o) + reasonQuery(v.reason)
		}
		bar.Links = append(bar.Links, l)
	}
	return bar
}

// picks reports whether it is done to items that were chosen in the object's page.
func (a act) picks() bool { return a.do == "requeue" || a.do == "delete" }

// doneText says what was done before the page was asked for. It knows few words, as anybody can make an address.
func doneText(get func(string) string) string {
	texts := map[string]string{
		"ask": "The release request was sent.", "break": "The lock was broken.", "permits": "The number of permits was changed.",
		"requeue": "Requeued", "delete": "Deleted", "pause": "The queue was paused.", "resume": "The queue was resumed.",
		"limit": "The limit was changed.", "lift": "The barrier was lifted.", "set": "The barrier was set.",
		"value": "The value was written.", "remove": "The stored state was removed.",
	}
	if get("waiter") != "" {
		texts["break"] = "The waiter was removed from the wait queue."
	}
	text := texts[get("done")]
	if text == "" || strings.HasSuffix(text, ".") {
		return text
	}
	number := func(field string) int {
		n, _ := strconv.Atoi(get(field))
		return max(n, 0)
	}
	text += " " + plural(number("count"), "item.", "items.")
	if n := number("passed"); n > 0 {
		text += " Skipped " + plural(n, "item", "items") + " that had changed in the meantime."
	}
	if n := number("left"); n > 0 {
		text += " The action timed out with " + plural(n, "item", "items") + " remaining. Repeat it to continue."
	}
	return text
}
