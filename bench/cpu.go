package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// clientCPU names the count of the clients' CPU time, which is not available on every operating system.
const clientCPU = "client CPU, ms"

// A cpuReporter is a runner that can report its CPU time.
type cpuReporter interface {
	// cpu returns the clients' total CPU time across all cores, and reports whether it is available.
	cpu() (time.Duration, bool)
}

// cpu returns the CPU time of this process and its exited children. Only one contender runs at a time.
func (c *clientSet) cpu() (time.Duration, bool) { return selfCPU() }

func (p *peerRunner) cpu() (time.Duration, bool) { return p.process.cpu() }

func (p *process) cpu() (time.Duration, bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
	if err != nil {
		return 0, false
	}
	return parseProcStat(string(stat))
}

// parseProcStat returns the CPU time from a /proc/PID/stat line, which counts in hundredths of a second.
func parseProcStat(line string) (time.Duration, bool) {
	const user, system = 11, 12 // field indexes after the command name
	fields := strings.Fields(line[strings.LastIndexByte(line, ')')+1:])
	if len(fields) <= system {
		return 0, false
	}
	var total time.Duration
	for _, field := range []string{fields[user], fields[system]} {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return 0, false
		}
		total += time.Duration(ticks) * 10 * time.Millisecond
	}
	return total, true
}

// measureCPU starts measuring r's CPU time. stop returns the time per operation, given the number of operations.
func measureCPU(r runner) (stop func(operations int) []report.Count) {
	w, ok := r.(cpuReporter)
	if !ok {
		return func(int) []report.Count { return nil }
	}
	before, okBefore := w.cpu()
	return func(operations int) []report.Count {
		after, okAfter := w.cpu()
		if !okBefore || !okAfter {
			return nil
		}
		each := (after - before).Seconds() * 1000 / float64(operations)
		return []report.Count{{Name: clientCPU, Value: each}}
	}
}
