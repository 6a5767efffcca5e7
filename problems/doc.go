// Package problems knows what operators want to be told before it hurts: a lock that is held for hours, an election
// without a leader, a job that nobody runs.
//
// A [Rule] says what counts, for which names, and how severe it is. [Defaults] are good for most fleets, and a file can
// change and add to them: see [Read]. [Evaluate] finds the problems among objects that were listed once. A [Monitor]
// follows changes, and finds those too for which one has to remember something.
//
// What is a problem depends on nothing but the objects, the rules and the time that it is given. Durations are counted
// by the caller's clock from moments that other processes may have written.
package problems
