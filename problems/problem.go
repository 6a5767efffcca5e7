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
	// ID is the problem's ID. It is the same whenever the same rule matches the same object, even after a restart.
	ID       string   `json:"id"`
	Rule     string   `json:"rule"`             // the name of the rule
	Severity Severity `json:"severity"`         // "warning" or "critical"
	Backend  string   `json:"backend"`          // the backend's name or URL; a console reports its own name for the backend
	Engine   string   `json:"engine,omitempty"` // the store, such as "etcd"
	Kind     string   `json:"kind,omitempty"`   // the object's kind; unset for a backend problem
	Name     string   `json:"name"`             // the object's name; "" for a backend problem
	// Since is when the underlying condition, such as the hold or the wait, started. It is unset if unknown. For a loss
	// that was not observed, it is the latest possible time.
	Since time.Time `json:"since,omitzero"`
	// Begun is when the condition became a problem.
	Begun time.Time `json:"begun"`
	Text  string    `json:"text"` // a human-readable description; the wording may change
	// Cause is set for a lost lock if an outage, or the failure of a host or process, probably explains the loss. It can
	// be set or change after the problem has started. Only a console reports it.
	Cause *Cause `json:"cause,omitempty"`
	// Acknowledged is set if an operator has acknowledged the problem, which then needs no attention until the
	// acknowledgement expires. Only a console reports it.
	Acknowledged *Acknowledgement `json:"acknowledged,omitempty"`
}

// An Acknowledgement records who acknowledged a problem, why, and until when.
type Acknowledgement struct {
	By     recipes.Owner `json:"by"`     // the operator who acknowledged the problem
	Reason string        `json:"reason"` // the reason that the operator gave
	At     time.Time     `json:"at"`     // when the problem was acknowledged
	Until  time.Time     `json:"until"`  // when the acknowledgement expires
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
