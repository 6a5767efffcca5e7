// Package problems detects conditions that need an operator's attention, such as a lock that has been held
// for hours, an election without a leader, or a job that no process is running.
//
// A [Rule] specifies a condition, the names that it applies to and a severity. [Defaults] returns rules that
// suit most deployments, and a rules file can override or extend them; see [Read]. [Evaluate] finds the
// problems in a single listing of objects. A [Monitor] tracks changes over time, so it also finds problems
// that depend on earlier state.
//
// Results depend only on the objects, the rules and the time that the caller passes in. Durations are
// measured from timestamps that other processes may have written, up to the caller's current time.
package problems
