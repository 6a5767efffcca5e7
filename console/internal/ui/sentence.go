package ui

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// A sentence is a description that mixes fixed text, untrusted text and times that the browser keeps up to date.
type sentence []phrase

// A phrase is one element of a sentence. Only one of Text, Quote, For, Ago, In and On is set.
type phrase struct {
	Text      string    // fixed text, including its surrounding spaces
	Quote     safeText  // untrusted text
	IsActor   bool      // Quote names a process or a user, and is emphasized
	Title     string    // the tooltip for Quote
	Href      string    // the URL that Quote links to
	For       time.Time // shown as "for 5 s"
	Ago       time.Time // shown as "5 s ago"
	In        time.Time // shown as "in 5 s"
	InPrefix  string    // precedes In until that time has passed
	On        time.Time // shown as a date and time
	NamesZone bool      // On is followed by "UTC" unless the browser converts it
}

func (s sentence) text(format string, args ...any) sentence {
	return append(s, phrase{Text: fmt.Sprintf(format, args...)})
}

func (s sentence) quote(words string) sentence { return append(s, phrase{Quote: newText(words)}) }

func (s sentence) since(t time.Time) sentence {
	if t.IsZero() {
		return s.text("for an unknown time")
	}
	return append(s, phrase{For: t})
}

func (s sentence) ago(t time.Time) sentence { return append(s, phrase{Ago: t}) }
func (s sentence) in(t time.Time) sentence  { return append(s, phrase{In: t}) }

// due appends a future time that is shown as overdue once it has passed.
func (s sentence) due(t time.Time) sentence { return append(s, phrase{In: t, InPrefix: "due "}) }

func (s sentence) on(t time.Time) sentence { return append(s, phrase{On: t}) }

// moment is like on, for pages that don't state their time zone.
func (s sentence) moment(t time.Time) sentence { return append(s, phrase{On: t, NamesZone: true}) }

// escaped appends untrusted text that the caller has already escaped and truncated.
func (s sentence) escaped(words string) sentence {
	if words == "" {
		return s
	}
	return append(s, phrase{Quote: safeText{words, words}})
}

var rfc3339 = lazyregexp.New(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z`)

// withTimes is like escaped, but appends the UTC times in words with format, so that they appear in the user's time
// zone like all others.
func (s sentence) withTimes(words string, format func(sentence, time.Time) sentence) sentence {
	start := 0
	for _, match := range rfc3339().FindAllStringIndex(words, -1) {
		if t, err := time.Parse(time.RFC3339, words[match[0]:match[1]]); err == nil && !t.IsZero() {
			s, start = format(s.escaped(words[start:match[0]]), t), match[1]
		}
	}
	return s.escaped(words[start:])
}

// withTimesIn is like withTimes, but converts only the times in the pattern's first group.
func (s sentence) withTimesIn(words string, pattern *regexp.Regexp) sentence {
	match := pattern.FindStringSubmatchIndex(words)
	if match == nil || !rfc3339().MatchString(words[match[2]:match[3]]) {
		return s.escaped(words)
	}
	return s.escaped(words[:match[2]]).withTimes(words[match[2]:match[3]], sentence.moment).escaped(words[match[3]:])
}

// suspendedUntil matches the expiry in the text of a freeze or a pause. It skips the operator's label and reason, which
// are in parentheses.
var suspendedUntil = lazyregexp.New(`(?:frozen|paused) by [^(]*?(?:\([^)]*\))? until (\S+)`)

// suspension appends who paused or froze an object, until when and why. until may be zero.
func (s sentence) suspension(participle string, by recipes.Owner, until time.Time, reason string) sentence {
	s = s.text("%s by ", participle).person(by)
	if !until.IsZero() {
		s = s.text(" until ").moment(until)
	}
	return s.reason(reason)
}

// reason appends an operator's reason, unless it is empty.
func (s sentence) reason(text string) sentence {
	if text == "" {
		return s
	}
	return s.text(" (reason: ").quote(text).text(")")
}

// plain returns the sentence as plain text, without its times.
func (s sentence) plain() string {
	var words []string
	for _, p := range s {
		words = append(words, p.Text+p.Quote.Full)
	}
	return strings.Join(strings.Fields(strings.Join(words, "")), " ")
}

// owner appends the owner of an entry.
func (s sentence) owner(e recipes.Entry) sentence { return s.process(entryOwner(e)) }

// process appends an owner's program, host and label.
func (s sentence) process(o ownerView) sentence {
	if o.Foreign {
		s = s.text("another program")
		if !o.RawValue.empty() {
			s = append(s.text(" ("), phrase{Quote: o.RawValue}).text(")")
		}
		return s
	}
	if o.Program.empty() {
		s = s.text("an unknown program")
	} else {
		s = append(s, phrase{Quote: o.Program, IsActor: true, Title: o.Program.Full, Href: o.Href})
	}
	if !o.Host.empty() {
		s = append(s.text(" on "), phrase{Quote: o.Host})
	}
	if !o.Label.empty() {
		s = append(s.text(" ("), phrase{Quote: o.Label}).text(")")
	}
	return s
}

// person appends the user who performed an action, or the full owner if the user name is unknown.
func (s sentence) person(o recipes.Owner) sentence {
	name := newText(o.User)
	if name.empty() {
		name = newText(o.String())
	}
	return append(s, phrase{Quote: name, IsActor: true, Title: newText(o.String()).Full})
}

// describeWaiters appends a sentence about the waiters of a lock, or the other candidates of an election.
func (m detailModel) describeWaiters(s sentence) sentence {
	waiting, election := m.Waiters(), m.Kind == recipes.KindElection
	switch {
	case m.Backend.Leases && election:
		return s.text(" The other candidates are unknown because this backend has no wait queue.")
	case m.Backend.Leases:
		return s.text(" %s", waitersUnknown)
	case len(waiting) == 0 && election:
		return s.text(" There are no other candidates.")
	case len(waiting) == 0:
		return s.text(" There are no waiters.")
	case election:
		s = s.text(" The next candidate is ")
	default:
		s = s.text(" The next waiter is ")
	}
	first := waiting[0]
	s = s.owner(first).text(", which ")
	if m.Kind == recipes.KindSemaphore && first.Permits > 1 {
		s = s.text("needs %d permits and ", first.Permits)
	}
	s = s.text("has waited ").since(first.Since)
	if len(waiting) > 1 {
		s = s.text(", followed by %d more", len(waiting)-1)
	}
	return s.text(".")
}

// waitersUnknown explains why a lease store has no count of waiters.
const waitersUnknown = "The number of waiters is unknown because this backend has no wait queue."

// describe summarizes the object's state. It returns nil for kinds whose figures need no explanation.
func (m detailModel) describe() sentence {
	if m.Gone() {
		return nil
	}
	switch m.Kind.Family() {
	case recipes.KindLock:
		return m.describeLock()
	case recipes.KindQueue:
		return m.describeQueue()
	case recipes.KindLimiter:
		return m.describeLimiter()
	}
	return nil
}

func (m detailModel) describeLock() sentence {
	if m.isJob() {
		return m.describeJob()
	}
	if len(m.Entries) == 0 {
		return nil
	}
	first, since := m.Entries[0], m.HeldSince
	var s sentence
	switch {
	case first.Frozen() != nil:
		f := first.Frozen()
		return m.describeWaiters(s.text("The lock is ").suspension("frozen", f.By, f.Until, f.Reason).text("."))
	case m.Kind == recipes.KindElection && !m.hasLeader:
		return m.describeWaiters(s.text("No leader yet. The first candidate is ").owner(first).text("."))
	case first.IsDetachedWaiter():
		return m.describeWaiters(s.text("About to be acquired by ").owner(first).text("."))
	case m.Holding == 0: // on a database, the first waiter has not joined the lock's lease yet
		return m.describeWaiters(s.text("The lock has no holder at the moment."))
	case m.hasLeader:
		return m.describeWaiters(s.text("Led ").since(m.leader.Since).text(" by ").owner(first).text(" in term %d.", m.leader.Term))
	}
	s = s.text("Held ").since(since).text(" by ").owner(first)
	if m.otherHolders() > 0 {
		s = s.text(" and %s", human.Plural(m.otherHolders(), "other holder", "other holders"))
	}
	switch {
	case first.IsEnding() && first.IsDetached():
		s = s.text(". The hold was broken or is being released. It ends with its owner's release, or ").in(first.Expires())
	case first.IsEnding():
		s = s.text(". The hold was broken, and ends when its owner has stopped or its TTL has passed")
	}
	return m.describeWaiters(s.text("."))
}

// describeQueue reports a queue's ready items and its workers.
func (m detailModel) describeQueue() (s sentence) {
	if m.pause() != nil {
		s = s.text("Paused. ")
	}
	ready, oldest := 0, time.Time{}
	for _, item := range m.items() {
		if item.State(m.now) != recipes.ItemReady {
			continue
		}
		ready++
		if ready == 1 || item.At.Before(oldest) {
			oldest = item.At
		}
	}
	ready += m.backlog().Omitted[recipes.ItemReady]
	switch {
	case ready == 0:
		s = s.text("No items are ready.")
	case oldest.IsZero(): // workers have claimed all listed items
		s = s.text("Ready items: %d.", ready)
	case ready == 1:
		s = s.text("1 item is ready and has waited ").since(oldest).text(".")
	default:
		s = s.text("%d items are ready, and the oldest has waited ", ready).since(oldest).text(".")
	}
	if busy, idle := m.Holding, len(m.Waiters()); busy+idle == 0 {
		s = s.text(" There are no workers.")
	} else if idle > 0 && sharesIdleEntries(m.Backend.Engine) {
		s = s.text(" Workers: %d busy, at least %d idle.", busy, idle)
	} else {
		s = s.text(" Workers: %d busy, %d idle.", busy, idle)
	}
	return s
}

// describeLimiter reports whether a limiter is rejecting requests.
func (m detailModel) describeLimiter() (s sentence) {
	if !m.limiter.Set {
		return nil
	}
	switch admitted, denied := m.recentRates(); {
	case m.limiter.Config.Shadow:
		return s.text("The limit is in shadow mode, so requests that exceed it are counted and admitted.")
	case m.limiter.Degraded():
		return s.text("Some processes cannot reach the backend and are making rate-limit decisions locally.")
	case denied != "0":
		return s.text("Demand exceeds the limit, so some requests are being rejected.")
	case m.rejectedRecently(m.now):
		return s.text("Some requests were rejected in the last few minutes.")
	case admitted != "0":
		return s.text("All requests are being admitted.")
	}
	return s.text("No requests in the last few seconds.")
}
