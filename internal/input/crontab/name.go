package crontab

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// Derived names are a stored format: if two versions name a line differently, a mixed fleet runs it twice.

var (
	// preamble matches what commonly precedes the program: guards, a change of directory, and variables. It stops at
	// quotes and substitutions, so that part of an argument is never taken for the program.
	preamble = lazyregexp.New(`^(?:[({] ?|(?:if )?(?:cd|test|\[|command|sleep|umask|source|\.) [\w ./~$!\]>=-]*(?:&&|\|\||;(?: then)?) ?|` +
		`\w+=[\w./:,-]* |(?:exec|env|nice(?: -n ?\d+)?|flock(?: -[nx]+)* /[\w./-]+) )*`)
	script  = lazyregexp.New(`^(?:[\w./]*/)?(?:sh|bash|php|python|perl|ruby|node)[\d.]* (?:[\w./~$-]*/)?(\w[\w.-]{0,39})(?:[ ;]|$)`)
	program = lazyregexp.New(`^(?:[\w./~$-]*/)?(\w[\w.-]{0,39})(?:[ ;]|$)`)

	derivedName = lazyregexp.New(`^(.+)-[0-9a-f]{8}$`)
)

// deriveName returns the program's name and a hash of the user, the command and the input. It reveals no arguments, because
// they may be secret.
func deriveName(e *Entry) string {
	command := strings.Join(strings.Fields(e.Command), " ")
	sum := sha256.Sum256([]byte(e.User + "\x00" + command + "\x00" + strings.TrimSpace(e.Input)))
	name, call := "job", preamble().ReplaceAllString(command, "")
	if m := script().FindStringSubmatch(call); m != nil {
		name = m[1]
	} else if m := program().FindStringSubmatch(call); m != nil {
		name = m[1]
	}
	return fmt.Sprintf("%s-%x", name, sum[:4])
}

// Program returns what the derived names of a program's lines have in common, including any prefix. It returns "" for a name
// that is not derived.
func Program(name string) string {
	if m := derivedName().FindStringSubmatch(name); m != nil {
		return m[1]
	}
	return ""
}

// Digests returns a hash of the variables, and one of both the variables and the commands. They ignore comments, schedules and the
// order of the jobs, and are too short to confirm a guess at a secret.
func (f *File) Digests() (variables, all string) {
	var parts []string
	digest := func() string {
		slices.Sort(parts)
		sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
		return fmt.Sprintf("%x", sum[:2])
	}
	if len(f.Entries) > 0 {
		for name, definitions := range f.Entries[0].Env.file.history {
			for _, d := range definitions {
				parts = append(parts, name+"="+d.quoted)
			}
		}
	}
	variables = digest()
	for _, e := range f.Entries {
		parts = append(parts, fmt.Sprintf("%q", []string{e.Name, e.User, e.Command, e.Input}))
	}
	return variables, digest()
}

// assignNames names every entry, independently of the order of the lines.
func (p *parser) assignNames() {
	derived := map[string][]*Entry{}
	for i := range p.Entries {
		e := &p.Entries[i]
		p.takeName(e)
		if e.Name == "" {
			e.Name = deriveName(e)
			derived[e.Name] = append(derived[e.Name], e)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(derived)) {
		p.refuseRepeats(derived[name])
	}
	lines := map[string]int{}
	for _, e := range p.Entries {
		if first, taken := lines[e.Name]; taken {
			p.Errorf(e.Line, "the job on line %d is also named %q; rename one of them", first, e.Name)
		}
		lines[e.Name] = e.Line
	}
}

// takeName moves the name, if any, from an entry's settings to its Name.
func (p *parser) takeName(e *Entry) {
	e.Settings = slices.DeleteFunc(e.Settings, func(setting string) bool {
		name, ok := strings.CutPrefix(setting, "name=")
		if ok && (name == "" || e.Name != "" || strings.ContainsAny(name, `"',;`)) {
			p.Errorf(e.Line, `a job takes one name, without quotes, commas or spaces, as in "# lockctl: name=backup"`)
		} else if ok {
			e.Name, e.Named = name, true
		}
		return ok
	})
}

// refuseRepeats requires names for all but one of the entries that have the same command. It suggests the numbered names under
// which their jobs may already be stored: in the order of their variables, and then of their schedules from the day down to the minute.
func (p *parser) refuseRepeats(entries []*Entry) {
	keys := map[*Entry]string{}
	for _, e := range entries {
		for _, field := range slices.Backward(strings.Fields(strings.ToLower(e.Schedule))) {
			digits := len(field) - len(strings.TrimLeft(field, "0123456789"))
			keys[e] += fmt.Sprintf("%02s%s ", field[:digits], field[digits:])
		}
	}
	slices.SortStableFunc(entries, func(a, b *Entry) int {
		return cmp.Or(a.Env.compare(b.Env), cmp.Compare(keys[a], keys[b]), slices.Compare(a.Settings, b.Settings))
	})
	for i, e := range entries[1:] {
		e.Name += fmt.Sprintf("-%d", i+2)
		p.Errorf(e.Line, `line %d has the same command, so this job needs a name; add "# lockctl: name=%s" above this line`,
			entries[0].Line, e.Name)
	}
}
