package backendurl

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// A Table translates the parameters of other libraries. Each key is a space-separated list of names, in which case,
// hyphens and underscores are not significant.
type Table map[string]Rule

// A Rule translates a parameter's value. It returns the zero Param to ignore the parameter. An error's text explains
// why the parameter cannot be used, and must not contain the value, which may be a secret.
type Rule func(value string) (Param, error)

// Ignore is the rule for a parameter that affects only another library's client, and has no effect on security.
func Ignore(string) (Param, error) { return Param{}, nil }

// Rename returns the rule for another name of a parameter.
func Rename(name string) Rule {
	return func(value string) (Param, error) {
		if value == "" {
			return Param{}, errors.New("the value is empty")
		}
		return Param{Name: name, Value: value}, nil
	}
}

// Refuse returns the rule for a parameter that lockctl cannot honor and must not ignore.
func Refuse(advice string) Rule {
	return func(string) (Param, error) { return Param{}, errors.New(advice) }
}

// Choice returns a rule that sets the named parameter. Each key of choices is a space-separated list of values, and maps
// to the new value, or to "" to ignore the parameter. The values true and false stand for every spelling of a boolean.
func Choice(name string, choices map[string]string) Rule {
	return func(value string) (Param, error) {
		if b, err := parse.Bool(value); err == nil {
			value = strconv.FormatBool(b)
		}
		switch translated, ok := lookUp(choices, value); {
		case !ok:
			values := strings.Fields(strings.Join(slices.Sorted(maps.Keys(choices)), " "))
			return Param{}, errors.New("expected one of " + strings.Join(values, ", "))
		case translated == "":
			return Param{}, nil
		default:
			return Param{Name: name, Value: translated}, nil
		}
	}
}

// Flag is like Choice, for a boolean parameter.
func Flag(name, ifTrue, ifFalse string) Rule {
	return Choice(name, map[string]string{"true": ifTrue, "false": ifFalse})
}

// IgnoreOnly returns a rule that ignores a parameter if it has one of the space-separated values, and refuses it otherwise.
func IgnoreOnly(values, advice string) Rule {
	harmless := Choice("", map[string]string{values: ""})
	return func(value string) (Param, error) {
		if _, err := harmless(value); err != nil {
			return Param{}, errors.New(advice)
		}
		return Param{}, nil
	}
}

// lookUp returns the element of table whose key lists word.
func lookUp[T any](table map[string]T, word string) (element T, ok bool) {
	word = Fold(word)
	for words, element := range table {
		if hasWord(Fold(words), word) {
			return element, true
		}
	}
	return element, false
}

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

var separators = strings.NewReplacer("-", "", "_", "")

// Fold maps spellings such as ssl-mode, ssl_mode and sslMode to the same text.
func Fold(text string) string { return separators.Replace(strings.ToLower(text)) }
