package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// The markers with which package internal/testing/tier skips a test. Other skips are by design, and are not listed.
const (
	unavailable = "cannot run here: "
	notInjected = "fault not injected: "
	deferred    = "real-time test: "
)

func printSummary(out io.Writer, stages []stage, results []*result) {
	section := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(out, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
		}
	}
	section("Slowest tests", slowest(results, 5))
	section("Targets", timings(stages))
	section("Skipped on this machine", skips(results, unavailable))
	section("Inconclusive, because the fault was not injected", skips(results, notInjected))
	section("Failed", failures(results))
}

// slowest omits parent tests, because their durations include their subtests.
func slowest(results []*result, n int) (lines []string) {
	tests := slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return r.test == "" || r.hasSubtests })
	slices.SortStableFunc(tests, func(a, b *result) int { return cmp.Compare(b.seconds, a.seconds) })
	for _, r := range tests[:min(n, len(tests))] {
		lines = append(lines, fmt.Sprintf("%5.1fs  %s", r.seconds, r.name()))
	}
	return lines
}

func timings(stages []stage) (lines []string) {
	var total, cpu time.Duration
	for _, s := range stages {
		outcome := "ok"
		if s.err != nil {
			outcome = "FAILED (" + s.err.Error() + ")"
		}
		total += s.took
		cpu += s.cpu
		lines = append(lines, fmt.Sprintf("%s  %-16s %s", formatTimes(s.took, s.cpu), s.target, outcome))
	}
	return append(lines, formatTimes(total, cpu)+"  total")
}

func formatTimes(elapsed, cpu time.Duration) string {
	return fmt.Sprintf("%6v  %6.1f CPU-seconds", elapsed.Round(time.Second), cpu.Seconds())
}

// skips returns one line for each reason that follows marker.
func skips(results []*result, marker string) (lines []string) {
	packages := map[string][]string{} // by reason, with an element for each test
	for _, r := range results {
		if reason, ok := r.skipReason(marker); ok {
			packages[reason] = append(packages[reason], r.pkg)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(packages)) {
		names := slices.Compact(slices.Sorted(slices.Values(packages[reason])))
		lines = append(lines, fmt.Sprintf("%s (%d in %s)", reason, len(packages[reason]), strings.Join(names, ", ")))
	}
	return lines
}

// failures lists a test or a package only if none of its subtests explains the failure.
func failures(results []*result) (lines []string) {
	for _, r := range results {
		if r.action == "fail" && !r.subtestFailed {
			lines = append(lines, r.name())
		}
	}
	return lines
}
