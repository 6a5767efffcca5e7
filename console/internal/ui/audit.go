package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const shownDone = 3 // audit entries on an object's page, other than release requests

// requests are the acts by which people have asked those for the object who have it now.
func (m detailModel) requests() []recipes.Act {
	var asked []recipes.Act
	for _, a := range m.Acts {
		if a.Do == recipes.ActAsk && slices.ContainsFunc(m.Holders(), func(e recipes.Entry) bool { return e.ID == a.Part }) {
			asked = append(asked, a)
		}
	}
	return asked
}

// done are the latest acts that have changed something.
func (m detailModel) done() []recipes.Act {
	var done []recipes.Act
	for _, a := range m.Acts {
		if a.Do != recipes.ActAsk && len(done) < shownDone {
			done = append(done, a)
		}
	}
	return done
}

// otherPhrases describes the audit entries that no console action writes. See action.Action.Audit.
var otherPhrases = map[recipes.Action]string{
	recipes.ActReset: "reset the state", recipes.ActAcknowledge: "acknowledged a problem", recipes.ActUnacknowledge: "removed an acknowledgement",
}

// actSentence says who has done what, when and why.
func actSentence(a recipes.Act) sentence {
	s := sentence{}.person(a.By)
	if phrase := cmp.Or(action.AuditPhrase(a.Do), otherPhrases[a.Do]); phrase != "" {
		s = s.say(" %s", phrase)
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
