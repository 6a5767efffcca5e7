package problems

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// descriptions holds the text for each condition, which the docs also show.
var descriptions = map[Condition]string{
	Held:        "A lock has been held for longer than the threshold.",
	Waiting:     "A waiter has been waiting for a lock for longer than the threshold.",
	Lost:        "A lock was lost in the last 15 minutes because its holder's session ended.",
	NotStarted:  "A waiter has reached the front of a wait queue, but has not started within the threshold.",
	Deadlock:    "A lock is part of a cycle of processes that each wait for a lock that the next one holds.",
	Leaderless:  "An election has had no leader for longer than the threshold.",
	ItemWaiting: "An unfinished queue item has been due for longer than the threshold.",
	DeadLetters: "The number of dead letters in a queue has reached the threshold.",
	JobFailed:   "A job's last run failed, and the job has been failing for longer than the threshold.",
	JobLate:     "A job's next run has not started and is overdue by more than the threshold.",
	NearlyFull:  "A Once, a queue, a session or a rate limiter has reached 90% of its size limit.",
	JobSkipped:  "A job has skipped a tick for being late, in the last 15 minutes or since its last completed run.",
	BackendAway: "A backend has been unreachable for longer than the threshold. Name patterns match backend names.",

	MalformedFreeze: "A stored freeze is malformed, so it does not expire, and may cover all names. Name patterns match backend names.",
}

// About returns a human-readable description of the condition.
func (c Condition) About() string { return descriptions[c] }

// Format returns the rules as a YAML file that [Read] accepts.
func Format(rules []Rule) string {
	var b strings.Builder
	b.WriteString("rules:\n")
	for i, r := range rules {
		if i > 0 {
			b.WriteString("\n")
		}
		fmt.Fprintf(&b, "  # %s\n  %s:\n    when: %s\n", descriptions[r.When], r.ID, string(r.When))
		e := Exception{r.Names, r.Off, r.LongerThan, r.AtLeast, r.Severity}
		for _, line := range e.lines() {
			b.WriteString("    " + line + "\n")
		}
		if r.When.appliesToLocks() {
			b.WriteString("    kinds: " + yamlList(r.Kinds) + "\n")
		}
		if len(r.Except) > 0 {
			b.WriteString("    except:\n")
		}
		for _, e := range r.Except {
			b.WriteString("      - " + strings.Join(e.lines(), "\n        ") + "\n")
		}
	}
	return b.String()
}

// lines returns the YAML lines for the fields that rules and exceptions share, omitting those that are not set.
func (e Exception) lines() (lines []string) {
	add := func(set bool, name, value string) {
		if set {
			lines = append(lines, name+": "+value)
		}
	}
	add(len(e.Names) > 0, "names", yamlList(e.Names))
	add(e.Off, "enabled", "false")
	add(e.LongerThan != 0, "longer-than", parse.FormatDuration(e.LongerThan))
	add(e.AtLeast != 0, "at-least", fmt.Sprint(e.AtLeast))
	add(e.Severity != "", "severity", string(e.Severity))
	return lines
}

// yamlList formats strings as a YAML list. It quotes them as JSON, which is valid YAML.
func yamlList[T ~string](texts []T) string {
	var quoted []string
	for _, text := range texts {
		if isValidID(string(text)) {
			quoted = append(quoted, string(text))
			continue
		}
		data, err := json.Marshal(text)
		if err != nil {
			panic(err) // marshaling a string cannot fail
		}
		quoted = append(quoted, string(data))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
