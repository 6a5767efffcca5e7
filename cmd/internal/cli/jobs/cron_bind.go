package jobs

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/input/crontab"
	"github.com/lockctl/lockctl/job"
)

// An unnamed line's name derives from its command, so an edit changes it. The edited line must nevertheless run as the same job:
// hosts with either version then share one lock and one record of ticks, and a pause stays in effect. This file finds that job,
// which then stores the line's new name as an alias.

// A storedJob describes a job in the backend.
type storedJob struct {
	schedule string
	aliases  []string // the derived names of edited lines, oldest first
	sessions []string // of the processes that hold or wait for the job
	// otherVariables means that the crontab of each of those processes is known to set other variables.
	otherVariables bool
	// justLeft means that the job had processes a moment ago, which may only be restarting.
	justLeft bool
	foreign  bool // its processes are known to read a crontab at another path, or none
}

// A binder assigns a job to each line of a crontab. It performs no I/O.
type binder struct {
	lines    []cronJob            // with the names that derive from the file
	previous map[string]cronJob   // what this process ran before a reload, by the job's name
	stored   map[string]storedJob // by name
	// patient lets a line wait if only the exit of other processes can show that it replaces one of their jobs.
	patient bool

	jobs    []string        // for each line, the name of its job, or ""
	taken   map[string]bool // the jobs that no other line may continue
	waiting map[int]bool    // the lines that must not run their job yet
}

// bind sets b.jobs and b.waiting.
func (b *binder) bind() {
	b.jobs, b.taken, b.waiting = make([]string, len(b.lines)), map[string]bool{}, map[int]bool{}
	unnamed := map[string]int{} // the lines, by derived name
	for i, line := range b.lines {
		b.taken[line.options.Name] = true
		if !line.Named {
			unnamed[line.options.Name] = i
		}
	}
	restore := func(alias, name string) {
		if i, ok := unnamed[alias]; ok && b.jobs[i] == "" && (!b.taken[name] || name == alias) {
			b.jobs[i], b.taken[name] = name, true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.stored)) {
		for _, alias := range slices.Backward(b.stored[name].aliases) {
			restore(alias, name)
		}
	}
	for name, line := range b.previous {
		restore(line.derivedName, name)
	}
	for i, line := range b.lines {
		if b.jobs[i] == "" && (line.Named || len(b.stored[line.options.Name].sessions) > 0) {
			b.jobs[i] = line.options.Name
		}
	}
	b.continueReloaded()
	b.keepOwn(func(name string) bool { return b.stored[name].schedule != "" })
	b.continueStored()
	b.keepOwn(func(string) bool { return true })
}

// keepOwn gives the remaining lines whose names satisfy ok the jobs with those names.
func (b *binder) keepOwn(ok func(name string) bool) {
	for i, line := range b.lines {
		if b.jobs[i] == "" && ok(line.options.Name) {
			b.jobs[i] = line.options.Name
		}
	}
}

// A candidate is a job that a line may continue.
type candidate struct {
	name           string
	program, ticks string
	words          []string // of the command, if known
}

func newCandidate(name, derivedName, schedule, command string, now time.Time) candidate {
	c := candidate{name: name, program: crontab.Program(derivedName), words: strings.Fields(command)}
	for range 3 { // compares schedules regardless of their spelling
		now, _ = job.Options{Cron: schedule}.Next(now) // an invalid stored schedule equals no valid one
		c.ticks += fmt.Sprintln(now.UnixNano())
	}
	return c
}

// continueReloaded matches the lines that a reload has added with those that it has removed.
func (b *binder) continueReloaded() {
	var removed []candidate
	now := time.Now()
	for _, old := range slices.SortedFunc(maps.Values(b.previous), func(a, b cronJob) int { return a.Line - b.Line }) {
		if !old.Named && !b.taken[old.options.Name] {
			removed = append(removed, newCandidate(old.options.Name, old.derivedName, old.schedule(), old.Command, now))
		}
	}
	b.match(removed, now, func(line, c candidate) bool { return line.program == c.program || line.ticks == c.ticks })
}

// continueStored matches new lines with the stored jobs that the file lacks, as after a restart with an edited file. Such a job
// may instead belong to another application whose crontab has the same path. Its processes then never exit, and share no job with
// this one.
func (b *binder) continueStored() {
	peers := map[string]bool{}
	for _, name := range b.jobs {
		for _, session := range b.stored[name].sessions {
			peers[session] = true
		}
	}
	related := func(name string) bool {
		s := b.stored[name]
		return !s.otherVariables && slices.ContainsFunc(s.sessions, func(session string) bool { return peers[session] })
	}
	doubtful := func(name string) bool {
		return (len(b.stored[name].sessions) > 0 || b.stored[name].justLeft) && !related(name)
	}
	var missing []candidate
	now := time.Now()
	for _, name := range slices.Sorted(maps.Keys(b.stored)) {
		s := b.stored[name]
		_, removed := b.previous[name]
		if !b.taken[name] && !removed && (related(name) || !s.foreign && (b.patient || !doubtful(name))) {
			latest := slices.Concat([]string{name}, s.aliases)[len(s.aliases)]
			missing = append(missing, newCandidate(name, latest, s.schedule, "", now))
		}
	}
	for _, i := range b.match(missing, now, func(line, c candidate) bool {
		return line.program == c.program && related(c.name) || line.ticks == c.ticks && line.mayRun(c)
	}) {
		if doubtful(b.jobs[i]) {
			b.waiting[i] = true
		}
	}
}

// match gives the remaining lines the most similar candidates that are eligible, and returns those lines.
func (b *binder) match(candidates []candidate, now time.Time, eligible func(line, c candidate) bool) (matched []int) {
	type pair struct {
		line, similarity int
		job              string
	}
	var pairs []pair
	for i, l := range b.lines {
		if b.jobs[i] != "" || len(candidates) == 0 {
			continue
		}
		line := newCandidate("", l.derivedName, l.schedule(), l.Command, now)
		for _, c := range candidates {
			if eligible(line, c) {
				pairs = append(pairs, pair{i, line.similarity(c), c.name})
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(b.similarity, a.similarity) })
	for _, p := range pairs {
		if b.jobs[p.line] == "" && !b.taken[p.job] {
			b.jobs[p.line], b.taken[p.job], matched = p.job, true, append(matched, p.line)
		}
	}
	return matched
}

// wrappers are programs that run their arguments, and that a derived name does not skip.
var wrappers = []string{"chronic", "cronic", "flock", "ionice", "nohup", "run-one", "runuser", "setpriv", "su", "sudo", "time", "timeout"}

// mayRun reports whether a line can be an edit of other that runs the same program, perhaps with a wrapper added or removed.
func (c candidate) mayRun(other candidate) bool {
	program := path.Base(other.program)
	return c.program == other.program || slices.Contains(wrappers, program) ||
		slices.ContainsFunc(c.words, func(word string) bool { return path.Base(strings.Trim(word, `"';`)) == program })
}

// similarity ranks by the program, then by the schedule, and then by the number of common words.
func (c candidate) similarity(other candidate) (score int) {
	const sameTicks, sameProgram = 1 << 20, 1 << 21
	if c.program == other.program {
		score += sameProgram
	}
	if c.ticks == other.ticks {
		score += sameTicks
	}
	for _, word := range c.words {
		if slices.Contains(other.words, word) {
			score++
		}
	}
	return score
}

// maxAliases limits how many edits old a host's crontab can be, if it is not the original.
const maxAliases = 16

// aliases returns the aliases that a job should have, given the stored ones.
func (b *binder) aliases(name string, stored []string) []string {
	stored = slices.Clone(stored)
	for i, line := range b.lines {
		switch known := slices.Index(stored, line.derivedName); {
		case b.waiting[i]:
		case known >= 0 && b.jobs[i] != name: // the file has two versions of the line
			stored = slices.Delete(stored, known, known+1)
		case known < 0 && b.jobs[i] == name && line.derivedName != name:
			stored = append(stored, line.derivedName)
		}
	}
	return stored[max(0, len(stored)-maxAliases):]
}
