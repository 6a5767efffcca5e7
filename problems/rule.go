package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Condition is what a rule detects.
type Condition string

// The conditions that rules can detect. "The threshold" refers to [Rule.LongerThan]. Only a [Monitor] detects
// Leaderless, Lost and BackendAway.
const (
	Held        Condition = "held"         // a lock has been held for longer than the threshold
	Waiting     Condition = "waiting"      // a waiter has been waiting for longer than the threshold
	NotStarted  Condition = "not-started"  // a lock's new holder has not started within the threshold; see [Unstarted]
	Deadlock    Condition = "deadlock"     // a lock is part of a [recipes.Deadlock]
	Leaderless  Condition = "leaderless"   // an election has had no leader for longer than the threshold
	Lost        Condition = "lost"         // a lock was lost because its holder's session ended
	ItemWaiting Condition = "item-waiting" // an unfinished queue item has been due for longer than the threshold
	DeadLetters Condition = "dead-letters" // a queue has at least Rule.AtLeast dead letters
	JobFailed   Condition = "job-failed"   // the last run failed, and the job has been failing for longer than the threshold
	JobLate     Condition = "job-late"     // a job's next run is overdue by more than the threshold
	JobSkipped  Condition = "job-skipped"  // a job has skipped a tick for being late; see SkippedFor
	NearlyFull  Condition = "nearly-full"  // at least 90% of a size limit is in use; see [recipes.Object.Usage]
	BackendAway Condition = "backend-away" // a backend has been unreachable for longer than the threshold

	MalformedFreeze Condition = "malformed-freeze" // a backend has a malformed freeze; see [EvaluateFreezes]
)

// LostFor is how long a lost lock is reported as a problem.
const LostFor = 15 * time.Minute

// SkippedFor is the shortest time for which a skipped tick is reported as a problem. The problem lasts until a later run has
// completed.
const SkippedFor = 15 * time.Minute

// A Severity indicates how urgently a problem needs attention.
type Severity string

// The severities.
const (
	Warning  Severity = "warning"
	Critical Severity = "critical"
)

// A Rule defines when a condition counts as a problem.
type Rule struct {
	ID         string // lowercase letters, digits and "-"
	When       Condition
	LongerThan time.Duration // the threshold; not used by DeadLetters, Deadlock, Lost, JobSkipped and MalformedFreeze
	AtLeast    int           // the threshold for DeadLetters; 0 means 1
	Severity   Severity
	// Kinds restricts Held, Waiting and Lost to certain kinds of locks. KindLock or an empty list matches
	// all kinds except elections and jobs, which are meant to be held indefinitely.
	Kinds []recipes.Kind
	// Names restricts the rule to names that match one of these patterns. An empty list matches all names.
	// A pattern that ends in "/" matches by prefix; any other must match the whole name. A "*" matches any
	// sequence of characters.
	Names []string
	Off   bool // disables the rule
	// Except overrides the rule for certain names. The first matching exception applies.
	Except []Exception
}

// An Exception overrides a rule for certain names.
type Exception struct {
	Names []string // patterns, as in Rule.Names
	Off   bool     // disables the rule for these names
	// The remaining fields inherit the rule's value if they are zero.
	LongerThan time.Duration
	AtLeast    int
	Severity   Severity
}

// Defaults returns the default rules.
func Defaults() []Rule {
	locks := []recipes.Kind{recipes.KindLock}
	return []Rule{
		{ID: "lock-held", When: Held, LongerThan: 4 * time.Hour, Severity: Warning, Kinds: locks},
		{ID: "lock-wait", When: Waiting, LongerThan: 30 * time.Minute, Severity: Warning, Kinds: locks},
		{ID: "lock-lost", When: Lost, Severity: Warning, Kinds: locks},
		{ID: "not-started", When: NotStarted, LongerThan: 30 * time.Second, Severity: Warning},
		{ID: "deadlock", When: Deadlock, Severity: Critical},
		{ID: "no-leader", When: Leaderless, LongerThan: time.Minute, Severity: Critical},
		{ID: "queue-old", When: ItemWaiting, LongerThan: time.Hour, Severity: Warning},
		{ID: "dead-letters", When: DeadLetters, AtLeast: 1, Severity: Warning},
		{ID: "job-failed", When: JobFailed, LongerThan: 5 * time.Minute, Severity: Warning},
		{ID: "job-late", When: JobLate, LongerThan: 10 * time.Minute, Severity: Warning},
		{ID: "job-skipped", When: JobSkipped, Severity: Warning},
		{ID: "nearly-full", When: NearlyFull, Severity: Critical},
		{ID: "backend-away", When: BackendAway, LongerThan: 2 * time.Minute, Severity: Critical},
		{ID: "malformed-freeze", When: MalformedFreeze, Severity: Critical},
	}
}

// Validate checks rules that were constructed in code rather than read from a file. It returns
// [recipes.ErrInvalid] if a rule is invalid.
func Validate(rules []Rule) error {
	seen := map[string]bool{}
	for _, r := range rules {
		problem := ""
		switch {
		case !isValidID(r.ID):
			problem = `has an invalid ID; use up to 63 lowercase letters, digits and "-", starting with a letter or digit`
		case seen[r.ID]:
			problem = "is defined twice"
		case descriptions[r.When] == "":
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

// appliesToLocks reports whether the condition is about locks, and therefore supports Rule.Kinds.
func (c Condition) appliesToLocks() bool { return c == Held || c == Waiting || c == Lost }

// timed reports whether the condition uses Rule.LongerThan.
func (c Condition) timed() bool {
	return c != DeadLetters && c != Deadlock && c != Lost && c != NearlyFull && c != JobSkipped && c != MalformedFreeze
}

// forName returns the rule with the first matching exception applied, and reports whether it applies to name.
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

// expects reports whether the rule lists the exact name of an election or job, which must then exist.
func (r Rule) expects(name string) bool {
	if r.When != Leaderless && r.When != JobLate || !slices.Contains(r.Names, name) || strings.HasSuffix(name, "/") || strings.Contains(name, "*") {
		return false
	}
	_, ok := r.forName(name)
	return ok
}

// appliesToKind reports whether the rule applies to objects of the given kind.
func (r Rule) appliesToKind(kind recipes.Kind) bool {
	switch r.When {
	case Leaderless:
		return kind == recipes.KindElection
	case ItemWaiting, DeadLetters:
		return kind == recipes.KindQueue
	case JobFailed, JobLate, JobSkipped:
		return kind == recipes.KindJob
	case NearlyFull:
		return remedies[kind] != ""
	case Deadlock, NotStarted:
		return kind.Family() == recipes.KindLock
	case BackendAway:
		return false
	}
	plainLock := kind.Family() == recipes.KindLock && kind != recipes.KindElection && kind != recipes.KindJob
	return slices.Contains(r.Kinds, kind) || plainLock && (len(r.Kinds) == 0 || slices.Contains(r.Kinds, recipes.KindLock))
}

func matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return match(p, name) })
}

// match reports whether name matches pattern.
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
