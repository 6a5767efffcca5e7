package election

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes"
)

// A Candidate is an entry in the wait queue of an election. Its contents were written by another process.
type Candidate struct {
	Entry    recipes.Entry
	Priority int
	// Leads reports whether the candidate has been elected. See [LeaderOf].
	Leads bool
}

// Candidates returns the candidates of an election that [recipes.Client] has listed, in queue order. The
// first candidate is the leader, unless it has not yet confirmed its election.
func Candidates(o recipes.Object) []Candidate {
	candidates := make([]Candidate, 0, len(o.Entries))
	for i, e := range o.Entries {
		c := readCandidacy(e)
		candidates = append(candidates, Candidate{Entry: e, Priority: c.Priority, Leads: i == 0 && c.Lead != nil})
	}
	return candidates
}

// InOrder returns o with its candidates in the order in which they would be elected, rather than in the
// arrival order that [recipes.Client] reports. The first entry stays in place, and the waiters are sorted by
// priority and then by arrival. Objects other than elections are returned unchanged.
func InOrder(o recipes.Object) recipes.Object {
	if o.Kind != recipes.KindElection || len(o.Waiters()) < 2 {
		return o
	}
	o.Entries = slices.Clone(o.Entries)
	slices.SortStableFunc(o.Waiters(), func(a, b recipes.Entry) int {
		return cmp.Compare(readCandidacy(b).Priority, readCandidacy(a).Priority)
	})
	return o
}

// WithoutValue returns o with the leader's value redacted, for users who are not allowed to see values.
// Objects other than elections are returned unchanged.
func WithoutValue(o recipes.Object) recipes.Object {
	for i, e := range o.Entries {
		c := readCandidacy(e)
		if c.Lead == nil || c.Lead.Value == "" {
			continue
		}
		c.Lead.Value = ""
		o.Entries = slices.Clone(o.Entries)
		o.Entries[i].Published, _ = json.Marshal(c) // cannot fail: c was decoded from JSON
	}
	return o
}

// LeaderOf returns the leader of an election that [recipes.Client] has listed. The leader is the first entry
// in the wait queue, provided that it has confirmed its election. Otherwise, ok is false.
func LeaderOf(o recipes.Object) (leader Leader, ok bool) {
	if len(o.Entries) == 0 {
		return Leader{}, false
	}
	first := o.Entries[0]
	lead := readCandidacy(first).Lead
	if lead == nil {
		return Leader{}, false
	}
	return Leader{
		Term: lead.Term, Value: lead.Value, Owner: first.Owner, Session: first.Session, Since: strictjson.RepairTime(lead.Since),
	}, true
}

// Summary returns a one-line, human-readable description of an election's leader. Text written by other
// processes is not escaped for display.
func Summary(o recipes.Object) string {
	leader, ok := LeaderOf(o)
	switch {
	case !ok:
		return "no leader"
	case leader.Value == "":
		return "led by " + leader.Owner.String()
	}
	return fmt.Sprintf("led by %s, %q", leader.Owner, leader.Value)
}

// readCandidacy decodes what an entry has published. It returns the zero value for a malformed entry or one that is not
// a candidate's.
func readCandidacy(entry recipes.Entry) candidacy {
	var c candidacy
	if entry.Kind != recipes.KindElection || json.Unmarshal(entry.Published, &c) != nil {
		return candidacy{}
	}
	return c
}
