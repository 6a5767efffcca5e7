package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

const shownRecentActions = 3 // audit entries on an object's page, other than release requests

// releaseRequests returns the audit entries of the release requests that were sent to the current holders.
func (m detailModel) releaseRequests() []recipes.Act {
	var requests []recipes.Act
	for _, a := range m.Acts {
		if a.Do == recipes.ActAsk && slices.ContainsFunc(m.Holders(), func(e recipes.Entry) bool { return e.ID == a.Part }) {
			requests = append(requests, a)
		}
	}
	return requests
}

// recentActions returns the latest audit entries other than release requests.
func (m detailModel) recentActions() []recipes.Act {
	var recent []recipes.Act
	for _, a := range m.Acts {
		if a.Do != recipes.ActAsk && len(recent) < shownRecentActions {
			recent = append(recent, a)
		}
	}
	return recent
}

// otherPhrases describes the audit entries that no console action writes. See action.Action.Audit.
var otherPhrases = map[recipes.Action]string{
	recipes.ActReset: "reset the state", recipes.ActAcknowledge: "acknowledged a problem", recipes.ActUnacknowledge: "removed an acknowledgement",
	recipes.ActOverride: "overrode a freeze",
}

// describeAuditEntry states who performed an action, when and why.
func describeAuditEntry(a recipes.Act) sentence {
	return describeAction(a).text(" ").ago(a.At).reason(a.Reason)
}

// describeAction states who performed which action.
func describeAction(a recipes.Act) sentence {
	s := sentence{}.person(a.By)
	if phrase := cmp.Or(action.AuditPhrase(a), otherPhrases[a.Do]); phrase != "" {
		s = s.text(" %s", phrase)
	} else {
		s = s.text(": ").quote(string(a.Do))
	}
	switch {
	case a.Do == recipes.ActRemove:
		s = s.text(" ").quote(cmp.Or(a.Part, "the stored state"))
	case a.Do == recipes.ActRequeue && a.Part != "":
		s = s.text(" (").quote(a.Part).text(")")
	case a.Do == recipes.ActLimit && human.Change(a) != "":
		s = s.text(" (").quote(human.Change(a)).text(")")
	}
	return s
}
