package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Condition is what a rule looks for.
type Condition string

// The conditions.
const (
	Held        Condition = "held"         // a lock is held longer than Rule.LongerThan
	Waiting     Condition = "waiting"      // somebody waits longer for a lock
	Leaderless  Condition = "leaderless"   // an election has no leader for longer; a Monitor alone can tell
	Lost        Condition = "lost"         // a holder's session has ended while it held a lock; a Monitor alone can tell
	ItemWaiting Condition = "item-waiting" // an item of a queue is due for longer, and not done
	DeadLetters Condition = "dead-letters" // a queue has Rule.AtLeast of them or more
	JobFailed   Condition = "job-failed"   // no run of a job has completed for longer since one has failed
	JobLate     Condition = "job-late"     // a tick of a job is due for longer, and has not begun
	BackendAway Condition = "backend-away" // a backend can't be reached for longer; a Monitor alone can tell
)

// LostFor is for how long a lost lock counts as a problem.
const LostFor = 15 * time.Minute

// A Severity says how soon somebody has to look.
type Severity string

// The severities.
const (
	Warning  Severity = "warning"
	Critical Severity = "critical"
)

// A Rule says what is a problem.
type Rule struct {
	ID         string // a word of lower-case letters, digits and "-"
	When       Condition
	LongerThan time.Duration // not of DeadLetters and Lost
	AtLeast    int           // of DeadLetters; 0 for 1
	Severity   Severity
	// Kinds are those of the locks that it is for, with Held, Waiting and Lost. KindLock, and none, stand for all but
	// elections and jobs, which somebody is to hold for ever.
	Kinds []recipes.Kind
	// Names are patterns of the names that it is for; none for all. One that ends with "/" stands for all names that
	// begin so. Otherwise it is the whole name, in which a "*" stands for any text.
	Names []string
	Off   bool // it finds nothing
	// Except says what is different for some names. The first that fits a name counts.
	Except []Exception
}

// An Exception is what is different for some of a rule's names.
type Exception struct {
	Names []string // patterns, as those of a Rule
	Off   bool     // these are no problem
	// What is zero is as in the rule.
	LongerThan time.Duration
	AtLeast    int
	Severity   Severity
}

// Defaults returns the rules that are in force where nobody has changed them.
func Defaults() []Rule {
	locks := []recipes.Kind{recipes.KindLock}
	return []Rule{
		{ID: "lock-held", When: Held, LongerThan: 4 * time.Hour, Severity: Warning, Kinds: locks},
		{ID: "lock-wait", When: Waiting, LongerThan: 30 * time.Minute, Severity: Warning, Kinds: locks},
		{ID: "lock-lost", When: Lost, Severity: Warning, Kinds: locks},
		{ID: "no-leader", When: Leaderless, LongerThan: time.Minute, Severity: Critical},
		{ID: "queue-old", When: ItemWaiting, LongerThan: time.Hour, Severity: Warning},
		{ID: "dead-letters", When: DeadLetters, AtLeast: 1, Severity: Warning},
		{ID: "job-failed", When: JobFailed, LongerThan: 5 * time.Minute, Severity: Warning},
		{ID: "job-late", When: JobLate, LongerThan: 10 * time.Minute, Severity: Warning},
		{ID: "backend-away", When: BackendAway, LongerThan: 2 * time.Minute, Severity: Critical},
	}
}

// Validate checks rules that were not read from a file. It returns recipes.ErrInvalid.
func Validate(rules []Rule) error {
	seen := map[string]bool{}
	for _, r := range rules {
		problem := ""
		switch {
		case !isWord(r.ID):
			problem = `has an invalid ID; use up to 63 lowercase letters, digits and "-", starting with a letter or digit`
		case seen[r.ID]:
			problem = "is defined twice"
		case about[r.When] == "":
			problem = "has an unknown condition"
		case r.Severity != Warning && r.Severity != Critical:
			problem = "has an unknown severity"
		case r.When.timed() && r.LongerThan <= 0:
			problem = "requires a positive LongerThan"
		}
		if problem != "" {
			return &recipes.InvalidError{Field: fmt.Sprintf("rule %q", r.ID), Problem: problem}
		}
		seen[r.ID] = true
	}
	return nil
}

// ofLocks reports whether the condition is one of locks, whose kinds can be chosen.
func (c Condition) ofLocks() bool { return c == Held || c == Waiting || c == Lost }

// timed reports whether the condition has to last for a time.
func (c Condition) timed() bool { return c != DeadLetters && c != Lost }

// forName is the rule as it is for a name, and whether it is for that at all.
func (r Rule) forName(name string) (Rule, bool) {
	if r.Off || len(r.Names) > 0 && !matches(r.Names, name) {
		return r, false
	}
	for _, e := range r.Except {
		if !matches(e.Names, name) {
			continue
		}
		if e.LongerThan != 0 {
			r.LongerThan = e.LongerThan
		}
		if e.AtLeast != 0 {
			r.AtLeast = e.AtLeast
		}
		if e.Severity != "" {
			r.Severity = e.Severity
		}
		return r, !e.Off
	}
	return r, true
}

// expects reports whether the rule names an election or a job exactly: then it is to exist.
func (r Rule) expects(name string) bool {
	if r.When != Leaderless && r.When != JobLate || !slices.Contains(r.Names, name) || strings.HasSuffix(name, "/") || strings.Contains(name, "*") {
		return false
	}
	_, ok := r.forName(name)
	return ok
}

// forKind reports whether the rule is for objects of the kind.
func (r Rule) forKind(kind recipes.Kind) bool {
	switch r.When {
	case Leaderless:
		return kind == recipes.KindElection
	case ItemWaiting, DeadLetters:
		return kind == recipes.KindQueue
	case JobFailed, JobLate:
		return kind == recipes.KindJob
	case BackendAway:
		return false
	}
	usual := kind.Family() == recipes.KindLock && kind != recipes.KindElection && kind != recipes.KindJob
	return slices.Contains(r.Kinds, kind) || usual && (len(r.Kinds) == 0 || slices.Contains(r.Kinds, recipes.KindLock))
}

func matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return match(p, name) })
}

// match reports whether a pattern fits a name.
func match(pattern, name string) bool {
	if strings.HasSuffix(pattern, "/") {
		pattern += "*"
	}
	parts := strings.Split(pattern, "*")
	last := len(parts) - 1
	if last == 0 {
		return pattern == name
	}
	rest, ok := strings.CutPrefix(name, parts[0])
	for _, part := range parts[1:last] {
		if !ok {
			return false
		}
		_, rest, ok = strings.Cut(rest, part)
	}
	return ok && strings.HasSuffix(rest, parts[last])
}
