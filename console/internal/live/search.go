package live

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// The fields of an owner that a search can match exactly.
const (
	FieldHost  = "host"
	FieldOwner = "owner" // the program or the user
	FieldLabel = "label"
)

// A Search is parsed search text, in lower case.
type Search struct {
	Words []string // each must occur somewhere in an object
	Terms []Term   // sorted
}

// A Term requires that a field of an owner has exactly the given value.
type Term struct{ Field, Value string }

// termPattern matches "field:value". The value may follow a space, and may be quoted. A missing closing quote or a
// missing value is accepted, because the list is filtered while the user types.
var termPattern = lazyregexp.New(`(?:^| )(host|owner|label): ?(?:["“„]([^"“”]*)["“”]?|['‘]([^'’]*)['’]?|(\S*))`)

// ParseSearch splits search text into words and terms.
func ParseSearch(text string) (s Search) {
	text = strings.Join(strings.Fields(strings.ToLower(text)), " ")
	for _, match := range termPattern().FindAllStringSubmatch(text, -1) {
		if value := strings.TrimSpace(match[2] + match[3] + match[4]); value != "" {
			s.Terms = append(s.Terms, Term{match[1], value})
		}
	}
	slices.SortFunc(s.Terms, func(a, b Term) int { return strings.Compare(a.String(), b.String()) })
	for word := range strings.FieldsSeq(termPattern().ReplaceAllString(text, " ")) {
		s.Words = append(s.Words, cmp.Or(strings.Trim(word, `"“”„`), word)) // users quote names that contain spaces
	}
	return s
}

func (t Term) String() string { return t.Field + ":" + t.Value }

// terms holds sorted terms, one per line, so that a [Filter] is comparable.
type terms string

func joinTerms(all []Term) terms {
	lines := make([]string, len(all))
	for i, t := range all {
		lines[i] = t.String()
	}
	return terms(strings.Join(lines, "\n"))
}

// match reports whether one owner of an object satisfies the terms. It also accepts an object whose name includes
// them, such as a lock named "host:db-1".
func (t terms) match(o recipes.Object) bool {
	if slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return t.matchOwner(e.Owner) }) {
		return true
	}
	if w, ok := recipes.WrittenOf(o.State); ok && t.matchOwner(w.By) {
		return true
	}
	if !strings.Contains(o.Name, ":") {
		return false
	}
	name := strings.ReplaceAll(strings.ToLower(o.Name), ":", "/") + "/"
	for term := range strings.SplitSeq(string(t), "\n") {
		if !strings.Contains(name, strings.ReplaceAll(term, ":", "/")+"/") {
			return false
		}
	}
	return true
}

// matchOwner reports whether an owner has one of the given values in each field.
func (t terms) matchOwner(o recipes.Owner) bool {
	current, matched := "", true
	for term := range strings.SplitSeq(string(t), "\n") {
		field, value, _ := strings.Cut(term, ":")
		if field != current {
			if !matched {
				return false
			}
			current, matched = field, false
		}
		switch field {
		case FieldHost:
			matched = matched || equalText(o.Host, value)
		case FieldOwner:
			matched = matched || equalText(o.Program, value) || equalText(o.User, value)
		case FieldLabel:
			matched = matched || equalText(o.Label, value)
		}
	}
	return matched
}

// equalText reports whether stored text equals a term's value as a page shows it, ignoring case.
func equalText(stored, value string) bool {
	if strings.EqualFold(stored, value) {
		return true
	}
	return strings.ContainsAny(value, ` \`) && strings.EqualFold(strings.Join(strings.Fields(long(stored)), " "), value)
}
