//go:build linux

package main

import (
	"fmt"
	"io"

	"github.com/lockctl/lockctl/chaos/internal/check"
)

func printOutcome(w io.Writer, out *Outcome) {
	c := out.Result.Counts
	fmt.Fprintln(w, out.Service)
	fmt.Fprintf(w, "operations: %d, grants: %v, failures: %v\n", c.Operations, c.Grants, c.Failures)
	fmt.Fprintf(w, "lost holds: %d, broken by operators: %d, pending when killed: %d, unconfirmed releases: %d, queue items: %d\n",
		c.Lost, c.Broken, c.Killed, c.LateReleases, c.Items)
	fmt.Fprintf(w, "permitted overlaps while the previous holder was not running: %d, accesses rejected by fencing: %d\n", c.PermittedOverlaps, c.FenceRejections)
	for name, r := range out.Registers {
		fmt.Fprintf(w, "register %s: %d writes accepted, %d stale writes rejected, %d updates would have been lost without fencing\n", name, r.Writes, r.Late, r.Lost)
	}
	fmt.Fprintf(w, "stalls: %d, longest stall: %v, longest recovery: %v, operations checked for linearizability: %d\n", c.Stalls, c.MaxStall, c.MaxRecovery, c.ModelOps)
	if c.Revoked > 0 {
		fmt.Fprintf(w, "interruptions because a former etcd leader revoked live sessions after a pause: %d\n", c.Revoked)
	}
	if c.Resyncs > 0 {
		fmt.Fprintf(w, "server resynchronizations after data loss: %d\n", c.Resyncs)
	}
	total := 0
	for _, n := range c.Faults {
		total += n
	}
	fmt.Fprintf(w, "cases examined by each check: %v\n", c.Cases)
	if c.Unavailable > 0 {
		fmt.Fprintf(w, "calls that failed with \"backend unavailable\" while no fault was active: %d\n", c.Unavailable)
	}
	faults := fmt.Sprintf("injected faults: %d %v", total, c.Faults)
	if c.FailedFaults > 0 {
		faults += fmt.Sprintf(", failed and retried: %d", c.FailedFaults)
	}
	if len(out.Left) > 0 {
		faults += fmt.Sprintf(", not supported here: %v", out.Left)
	}
	if len(out.Omitted) > 0 {
		faults += fmt.Sprintf(", not applicable to one server: %v", out.Omitted)
	}
	fmt.Fprintln(w, faults)
	check.Explain(w, out.History, out.Result.Violations)
	if n := len(out.Result.Violations); n > 0 {
		fmt.Fprintf(w, "violations with seed %d: %d\n", out.Options.Seed, n)
		if out.Inconclusive() {
			fmt.Fprintln(w, "the result is inconclusive: a server lost data, which may have caused these violations")
		}
		return
	}
	fmt.Fprintf(w, "no violations with seed %d\n", out.Options.Seed)
}
