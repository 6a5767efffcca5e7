package job

import (
	"slices"
	"strings"
)

// The record is rewritten for every run, so these limits keep it small.
const (
	maxRecent      = 10
	maxOutput      = 2 << 10 // bytes per attempt
	maxTotalOutput = 3 * maxOutput
)

// withRecent returns recent with an attempt that has ended at its start. Of the earlier attempts, only those that did
// not complete keep their output, as far as there is room.
func withRecent(recent []Attempt, a Attempt) []Attempt {
	recent = slices.DeleteFunc(slices.Clone(recent), func(other Attempt) bool { return a.same(&other) })
	room := maxTotalOutput - len(a.Output)
	for i := range recent {
		if other := &recent[i]; other.Outcome == Completed || len(other.Output) > room {
			other.Output = ""
		}
		room -= len(recent[i].Output)
	}
	return append([]Attempt{a}, recent[:min(len(recent), maxRecent-1)]...)
}

// Report stores the exit code of a command that the run executed, and the end of its diagnostic output, with
// the run's outcome; see State.Recent. Only the last 2 KiB of output are kept. Pass a negative exit code if
// there is none. Report has no effect after the work function has returned.
func (r *Run) Report(exitCode int, output string) {
	report := runReport{output: outputTail(output)}
	if exitCode >= 0 {
		report.exitCode = &exitCode
	}
	if r.report != nil {
		r.report.Store(&report)
	}
}

// outputTail returns the part of a run's output that is stored.
func outputTail(output string) string {
	return strings.ToValidUTF8(output[max(0, len(output)-maxOutput):], "")
}

type runReport struct {
	exitCode *int
	output   string
}
