// Package spelling recognizes misspelled names.
package spelling

// Resembles reports whether word is a likely misspelling of name.
func Resembles(word, name string) bool {
	_, ok := Distance(word, name)
	return ok
}

// Distance returns the number of edits that turn word into name, if word is a likely misspelling of name.
func Distance(word, name string) (edits int, ok bool) {
	limit := 1
	if len(name) > 5 {
		limit = 2
	}
	for ; edits <= limit && len(word) > 1; edits++ {
		if withinEdits(word, name, edits) {
			return edits, true
		}
	}
	return 0, false
}

// withinEdits reports whether at most n insertions, deletions, substitutions or swaps of adjacent bytes turn a into b.
func withinEdits(a, b string, n int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	switch {
	case a == "" || b == "":
		return len(a)+len(b) <= n
	case n == 0:
		return false
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && withinEdits(a[2:], b[2:], n-1):
		return true
	}
	return withinEdits(a[1:], b[1:], n-1) || withinEdits(a[1:], b, n-1) || withinEdits(a, b[1:], n-1)
}
