package ui

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

// A sentence says for people how something is. Its moments go on while it is shown.
type sentence []phrase

// A phrase is words of ours, with their spaces; or one of the others.
type phrase struct {
	Words string
	Quote safeText  // what others have written
	Who   bool      // Quote is who it is about
	Title string    // more about Quote
	Href  string    // a page about Quote
	For   time.Time // since when something goes on
	Ago   time.Time // when it was
	In    time.Time // when it will be
	Soon  string    // before In, as long as that is to come
	On    time.Time // when it was, on the clock
}

func (s sentence) say(format string, args ...any) sentence {
	return append(s, phrase{Words: fmt.Sprintf(format, args...)})
}

func (s sentence) quote(words string) sentence { return append(s, phrase{Quote: newText(words)}) }

func (s sentence) since(t time.Time) sentence {
	if t.IsZero() {
		return s.say("for an unknown time")
	}
	return append(s, phrase{For: t})
}

func (s sentence) ago(t time.Time) sentence { return append(s, phrase{Ago: t}) }
func (s sentence) in(t time.Time) sentence  { return append(s, phrase{In: t}) }

// due is for a moment that can pass without what is to happen: it is overdue then.
func (s sentence) due(t time.Time) sentence { return append(s, phrase{In: t, Soon: "due "}) }

func (s sentence) on(t time.Time) sentence { return append(s, phrase{On: t}) }

// plain is the sentence as a text, without its moments.
func (s sentence) plain() string {
	var words []string
	for _, p := range s {
		words = append(words, p.Words+p.Quote.Whole)
	}
	return strings.Join(strings.Fields(strings.Join(words, "")), " ")
}

// owner names who has something or waits for it.
func (s sentence) owner(e recipes.Entry) sentence { return s.process(ownerOf(e)) }

// process names a program, where it runs, and what it says that it is doing.
func (s sentence) process(o ownerView) sentence {
	if o.Other {
		if s = s.say("another program"); !o.Foreign.empty() {
			s = append(s.say(" ("), phrase{Quote: o.Foreign}).say(")")
		}
		return s
	}
	if o.Program.empty() {
		s = s.say("an unknown program")
	} else {
		s = append(s, phrase{Quote: o.Program, Who: true, Title: o.Program.Whole, Href: o.Href})
	}
	if !o.Host.empty() {
		s = append(s.say(" on "), phrase{Quote: o.Host})
	}
	if !o.Label.empty() {
		s = append(s.say(" ("), phrase{Quote: o.Label}).say(")")
	}
	return s
}

// person names who has done something: people are known by their names.
func (s sentence) person(o recipes.Owner) sentence {
	name := newText(o.User)
	if name.empty() {
		name = newText(o.String())
	}
	return append(s, phrase{Quote: name, Who: true, Title: newText(o.String()).Whole})
}

// next appends a sentence about the waiters of a lock, or the other candidates of an election.
func (m detailModel) next(s sentence) sentence {
	waiting, election := m.Waiters(), m.Kind == recipes.KindElection
	switch {
	case m.Backend.Leases && election:
		return s.say(" The other candidates are unknown because this store does not track them.")
	case m.Backend.Leases:
		return s.say(" %s", waitersUnknown)
	case len(waiting) == 0 && election:
		return s.say(" There are no other candidates.")
	case len(waiting) == 0:
		return s.say(" There are no waiters.")
	case election:
		s = s.say(" The next candidate is ")
	default:
		s = s.say(" The next waiter is ")
	}
	first := waiting[0]
	if s = s.owner(first).say(", which "); m.Kind == recipes.KindSemaphore && first.Permits > 1 {
		s = s.say("needs %d permits and ", first.Permits)
	}
	if s = s.say("has waited ").since(first.Since); len(waiting) > 1 {
		s = s.say(", followed by %d more", len(waiting)-1)
	}
	return s.say(".")
}

// waitersUnknown explains why a lease store has no count of waiters.
const waitersUnknown = "The number of waiters is unknown because lease stores have no wait queue."

// said is the object in a sentence, nothing for those of which the facts say it all.
func (m detailModel) said() sentence {
	if m.Gone() {
		return nil
	}
	switch m.Kind.Family() {
	case recipes.KindLock:
		return m.lockSaid()
	case recipes.KindQueue:
		return m.queueSaid()
	case recipes.KindLimiter:
		return m.limiterSaid()
	}
	return nil
}

func (m detailModel) lockSaid() sentence {
	if m.job.Schedule != "" {
		return m.jobSaid()
	}
	if len(m.Entries) == 0 {
		return nil
	}
	first, since := m.Entries[0], m.HeldSince
	var s sentence
	switch {
	case m.Kind == recipes.KindElection && !m.led:
		return m.next(s.say("No leader yet. The first candidate is ").owner(first).say("."))
	case m.led:
		return m.next(s.say("Led ").since(m.leader.Since).say(" by ").owner(first).say(" in term %d.", m.leader.Term))
	}
	if s = s.say("Held ").since(since).say(" by ").owner(first); m.more() > 0 {
		s = s.say(" and %s", human.Plural(m.more(), "other holder", "other holders"))
	}
	return m.next(s.say("."))
}

// jobSaid says what a job does, or did last, and when it goes on.
func (m detailModel) jobSaid() (s sentence) {
	j := m.job
	switch {
	case j.Running:
		if s = s.owner(*j.Holder).say(" has been running this job ").since(j.Current.Started); j.Current.Attempt > 1 {
			s = s.say(" (attempt %d)", j.Current.Attempt)
		}
	case j.Holder != nil:
		s = s.say("Idle. The job's lock is held by ").owner(*j.Holder)
	default:
		s = s.say("No process is running this job")
	}
	if s = s.say("."); !j.Next.IsZero() {
		s = s.say(" The next tick is ").due(j.Next).say(".")
	}
	if last := j.Last; last != nil {
		s = s.say(" Last run: ").quote(string(last.Outcome)).say(" (scheduled ").ago(last.Tick).say(").")
	}
	if j.Waiting > 0 {
		s = s.say(" %s on standby.", human.Plural(j.Waiting, "other process is", "other processes are"))
	}
	return s
}

// queueSaid says whether there is work, and who does it.
func (m detailModel) queueSaid() (s sentence) {
	if m.pause() != nil {
		s = s.say("Paused. ")
	}
	ready, oldest := 0, time.Time{}
	for _, item := range m.items() {
		if item.State(m.now) != recipes.ItemReady {
			continue
		}
		if ready++; ready == 1 || item.At.Before(oldest) {
			oldest = item.At
		}
	}
	switch ready {
	case 0:
		s = s.say("No items are ready.")
	case 1:
		s = s.say("1 item is ready and has waited ").since(oldest).say(".")
	default:
		s = s.say("%d items are ready, and the oldest has waited ", ready).since(oldest).say(".")
	}
	if busy, idle := m.Holding, len(m.Waiters()); busy+idle == 0 {
		s = s.say(" There are no workers.")
	} else {
		s = s.say(" Workers: %d busy, %d idle.", busy, idle)
	}
	return s
}

// limiterSaid says whether all get what they ask for.
func (m detailModel) limiterSaid() (s sentence) {
	if !m.limiter.Set {
		return nil
	}
	switch admitted, denied := m.lately(); {
	case m.limiter.Degraded():
		return s.say("Some processes cannot reach the backend and are making rate-limit decisions locally.")
	case denied != "0":
		return s.say("Demand exceeds the limit, so some requests are being rejected.")
	case admitted != "0":
		return s.say("All requests are being admitted.")
	}
	return s.say("No requests in the last few seconds.")
}
