//go:build linux

// Package report writes the results of a chaos run as a self-contained HTML page. The page shows the
// violations, the command that repeats the run, the counters, and timelines of faults, holders and wait times.
package report
