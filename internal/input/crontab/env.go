package crontab

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"
)

// An Env is the variables that apply to one line. All lines share one copy of the file's assignments. It is safe for
// concurrent use.
type Env struct {
	file *variables
	line int
}

// variables has every assignment in a file.
type variables struct {
	history map[string][]definition // by name, in the order of the lines
	names   []string                // sorted; set by finish
	varying []int                   // the indexes of the names that are assigned below the first job; set by finish
}

type definition struct {
	line          int
	value, quoted string
}

func (v *variables) set(line int, name, value string) {
	v.history[name] = append(v.history[name], definition{line, value, strconv.Quote(value)})
}

// finish is called after the last assignment. firstJob is a line.
func (v *variables) finish(firstJob int) {
	v.names = slices.Sorted(maps.Keys(v.history))
	for i, name := range v.names {
		if all := v.history[name]; all[len(all)-1].line > firstJob {
			v.varying = append(v.varying, i)
		}
	}
}

// find returns the definition that applies, or the zero value.
func (e Env) find(name string) definition {
	all := e.file.history[name]
	i, _ := slices.BinarySearchFunc(all, e.line, func(d definition, line int) int { return d.line - line })
	if i == 0 {
		return definition{}
	}
	return all[i-1]
}

// Lookup returns a variable's value, and whether it is set.
func (e Env) Lookup(name string) (string, bool) {
	d := e.find(name)
	return d.value, d.line > 0
}

// Get returns a variable's value, or "" if it is not set.
func (e Env) Get(name string) string { return e.find(name).value }

// All yields the names and values, sorted by name.
func (e Env) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, name := range e.file.names {
			if value, ok := e.Lookup(name); ok && !yield(name, value) {
				return
			}
		}
	}
}

// compare orders the variables of two jobs as their maps would sort when formatted with %q. Derived names depend on that order.
func (e Env) compare(other Env) int {
	for _, i := range e.file.varying {
		if name := e.file.names[i]; e.find(name).quoted != other.find(name).quoted {
			return cmp.Compare(e.formatFrom(i), other.formatFrom(i))
		}
	}
	return 0
}

// formatFrom formats the first variable that is set, starting at an index of the names.
func (e Env) formatFrom(i int) string {
	for _, name := range e.file.names[i:] {
		if d := e.find(name); d.line > 0 {
			return strconv.Quote(name) + ":" + d.quoted
		}
	}
	return "]"
}
