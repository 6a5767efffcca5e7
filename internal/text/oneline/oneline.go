// Package oneline formats error messages as a single line.
package oneline

import (
	"slices"
	"strings"
)

var lineBreaks = strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ")

// Text replaces the line breaks in text with separators.
func Text(text string) string { return lineBreaks.Replace(strings.TrimRight(text, "\n")) }

// Error wraps err if necessary, so that its message has no line breaks. Some libraries return multiline errors.
func Error(err error) error {
	if err == nil || !strings.Contains(err.Error(), "\n") {
		return err
	}
	return &joinError{[]error{err}}
}

// Join is like errors.Join, but the message is a single line without duplicates. For a single error, it is
// equivalent to Error.
func Join(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return Error(errs[0])
	}
	return &joinError{errs}
}

type joinError struct{ errs []error }

func (j *joinError) Error() string {
	var texts []string
	seen := map[string]bool{}
	for _, err := range j.errs {
		if text := Text(err.Error()); !seen[text] {
			texts, seen[text] = append(texts, text), true
		}
	}
	return strings.Join(texts, "; ")
}

func (j *joinError) Unwrap() []error { return j.errs }
