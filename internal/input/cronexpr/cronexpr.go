// Package cronexpr checks cron expressions as people type them.
//
// Schedulers disagree on the number of fields, the numbering of weekdays and the meaning of two day fields, and
// github.com/robfig/cron accepts many expressions that were written for another scheduler. This package rejects those
// that the library would misread, and names the equivalent. An expression that some schedulers read as the library does
// only gets a note. Stored schedules bypass the checks, so that they stay readable.
package cronexpr

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// descriptors are the shorthands for five fields.
var descriptors = []string{"@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"}

// Quotes are the quotation marks that remain in a value that was quoted twice or pasted from a document.
const Quotes = "\"'`‘’“”"

// Normalize checks the fields of an expression without a time zone, and returns them in a form that the cron library
// reads as intended. It changes only a Sunday that is written as 7 or ends a range. "@every" is not a valid expression.
func Normalize(fields []string) ([]string, error) {
	switch {
	case len(fields) == 0:
		return nil, errors.New("the expression is empty")
	case strings.IndexAny(fields[0], Quotes) == 0:
		return nil, errors.New("remove the quotes, which are part of the value")
	case strings.HasPrefix(fields[0], "@"):
		return fields, checkDescriptor(fields)
	}
	if err := checkDialect(fields); err != nil {
		return nil, err
	}
	fields = slices.Clone(fields)
	for i, f := range layout(fields) {
		if err := f.check(fields[i]); err != nil {
			return nil, err
		}
	}
	fields[len(fields)-1] = sundayAsZero(fields[len(fields)-1])
	return fields, nil
}

func checkDescriptor(fields []string) error {
	switch {
	case !slices.Contains(descriptors, fields[0]):
		return errors.New("unknown shorthand; use @hourly, @daily, @weekly, @monthly, @yearly or @every DURATION")
	case len(fields) > 1:
		return fmt.Errorf("nothing may follow %s; for a time of day, use five fields such as \"30 3 * * *\"", fields[0])
	}
	return nil
}

// sundayAsZero rewrites the elements of a valid weekday field that the cron library rejects, as lists of days. Lists
// keep "0-7" distinct from "*", which matters if the day of the month is restricted.
func sundayAsZero(text string) string {
	elements := strings.Split(text, ",")
	for i, element := range elements {
		if r, _ := weekday.parse(element); r.last == 7 {
			elements[i] = join(weekday.values(element))
		}
	}
	return strings.Join(elements, ",")
}

// isWildcard reports whether the cron library treats a field as unrestricted.
func isWildcard(text string) bool {
	return slices.ContainsFunc(strings.Split(text, ","), func(element string) bool {
		return slices.Contains([]string{"*", "?", "*/1", "?/1"}, element)
	})
}

func quote(fields []string) string { return fmt.Sprintf("%q", strings.Join(fields, " ")) }
