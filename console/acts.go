package console

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	keptActs  = 10 // of an object
	shownDone = 3  // of them that are not about the present hold
)

// An actWatcher is a client that tells what people have done by hand, as recipes.Client does.
type actWatcher interface {
	WatchActs(ctx context.Context) iter.Seq2[[]recipes.Act, error]
}

// followActs hears what people do until the context ends, where the service tells.
func (h *hub) followActs(ctx context.Context, b *backend) {
	watcher, err := connected(ctx, b.client)
	client, tells := watcher.(actWatcher)
	if err != nil || !tells {
		return
	}
	for {
		var last error
		for acts, err := range client.WatchActs(ctx) {
			if last = err; err == nil {
				h.acted(b, acts)
			}
		}
		if errors.Is(last, recipes.ErrClosed) || retry.Sleep(ctx, retryDenied) != nil {
			return
		}
	}
}

// acted takes in the latest acts, the latest first, and shows them with their objects.
func (h *hub) acted(b *backend, acts []recipes.Act) {
	if h.heardActs != nil {
		h.heardActs(b.name, acts)
	}
	now := map[string][]recipes.Act{}
	for _, a := range acts {
		key := cardKey(b.name, recipes.Object{Kind: a.Kind, Name: a.Name})
		if len(now[key]) < keptActs {
			now[key] = append(now[key], a)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := b.acts
	b.acts = now
	for _, all := range []map[string][]recipes.Act{before, now} {
		for key := range all {
			s := h.slots[key]
			if s == nil || slices.Equal(s.card.holds.acts, now[key]) {
				continue
			}
			made := s.card
			record := made.holds
			record.acts = now[key]
			h.put(b, made.object, record, made.stale)
			s.card.listed = made.listed // lists don't show it
		}
	}
}

// requests are the acts by which people have asked those for the object who have it now.
func (m detailModel) requests() []recipes.Act {
	var asked []recipes.Act
	for _, a := range m.Holds.acts {
		if a.Do == recipes.ActAsk && slices.ContainsFunc(m.Holders(), func(e recipes.Entry) bool { return e.ID == a.Part }) {
			asked = append(asked, a)
		}
	}
	return asked
}

// done are the latest acts that have changed something.
func (m detailModel) done() []recipes.Act {
	var done []recipes.Act
	for _, a := range m.Holds.acts {
		if a.Do != recipes.ActAsk && len(done) < shownDone {
			done = append(done, a)
		}
	}
	return done
}

// deeds say what somebody has done, after who it was.
var deeds = map[recipes.Action]string{
	recipes.ActAsk: " requested release", recipes.ActBreak: " broke the lock or removed a waiter", recipes.ActLimit: " changed the limit",
	recipes.ActRequeue: " requeued dead letters", recipes.ActRemove: " removed", recipes.ActPause: " paused the queue",
	recipes.ActResume: " resumed the queue", recipes.ActReset: " reset the state",
	recipes.ActAcknowledge: " acknowledged a problem", recipes.ActUnacknowledge: " removed an acknowledgement",
}

// actSentence says who has done what, when and why.
func actSentence(a recipes.Act) sentence {
	s := sentence{}.person(a.By)
	if deed := deeds[a.Do]; deed != "" {
		s = s.say("%s", deed)
	} else {
		s = s.say(": ").quote(string(a.Do))
	}
	switch {
	case a.Do == recipes.ActRemove:
		s = s.say(" ").quote(cmp.Or(a.Part, "the stored state"))
	case a.Do == recipes.ActRequeue && a.Part != "":
		s = s.say(" (").quote(a.Part).say(")")
	case a.Do == recipes.ActLimit && statejson.Change(a) != "":
		s = s.say(" (").quote(statejson.Change(a)).say(")")
	}
	if s = s.say(" ").ago(a.At); a.Reason != "" {
		s = s.say(" (reason: ").quote(a.Reason).say(")")
	}
	return s
}
