package problems

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Problem describes an object or backend that matches a [Rule]. The CLI and the console output it as JSON.
// Fields may be added, but are never renamed and never change their meaning. Names and text come from other
// processes, so escape them before displaying them.
type Problem struct {
	// ID identifies the problem. It is the same whenever the same rule matches the same object, even after a
	// restart.
	ID       string   `json:"id"`
	Rule     string   `json:"rule"`
	Severity Severity `json:"severity"`
	Backend  string   `json:"backend"`
	Engine   string   `json:"engine,omitempty"`
	Kind     string   `json:"kind,omitempty"` // the object's kind; "" for a backend problem
	Name     string   `json:"name"`           // the object's name; "" for a backend problem
	// Since is when the underlying condition, such as the hold or the wait, started. It is zero if unknown.
	Since time.Time `json:"since,omitzero"`
	// Begun is when the condition became a problem.
	Begun time.Time `json:"begun"`
	Text  string    `json:"text"` // a human-readable description
	// Acknowledged is set if an operator has acknowledged the problem, which then needs no attention until
	// the acknowledgement expires.
	Acknowledged *Acknowledgement `json:"acknowledged,omitempty"`
}

// An Acknowledgement records who acknowledged a problem, why, and until when.
type Acknowledgement struct {
	By     recipes.Owner `json:"by"`
	Reason string        `json:"reason"`
	At     time.Time     `json:"at"`
	Until  time.Time     `json:"until"`
}

// problemID derives a problem's ID from the attributes that never change while it is active.
func problemID(rule, backend string, kind recipes.Kind, name string) string {
	family := ""
	if kind != "" {
		family = string(kind.Family())
	}
	sum := sha256.Sum256([]byte(strings.Join([]string{rule, backend, family, name}, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// Sort sorts problems with critical ones first, and then by name, backend and rule.
func Sort(all []Problem) {
	urgency := func(p Problem) int {
		if p.Severity == Critical {
			return 0
		}
		return 1
	}
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(urgency(a)-urgency(b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Backend, b.Backend), cmp.Compare(a.Rule, b.Rule))
	})
}
