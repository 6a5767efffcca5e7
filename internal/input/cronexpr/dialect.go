package cronexpr

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

var (
	awsCron = lazyregexp.New(`^cron ?\((.*)\)$`)
	awsRate = lazyregexp.New(`^rate ?\((\d+) (minute|hour|day)s?\)$`)
	years   = lazyregexp.New(`^(19|2\d)\d\d\b`)
	// spacedOperator matches a list, range or step operator with the spaces around it.
	spacedOperator = lazyregexp.New(` ?([-,/]) ?`)
	// fieldLike matches what could be a weekday or a year in some dialect, as opposed to a command or a comment.
	fieldLike = lazyregexp.New(`(?i)^([\d*?,]|(sun|mon|tue|wed|thu|fri|sat)(L|[a-z]*day)?\b|[LH]\b)`)
)

// checkDialect rejects an expression whose fields are not five or six with the meanings that the cron library assumes.
func checkDialect(fields []string) error {
	text := strings.Join(fields, " ")
	if m := awsRate().FindStringSubmatch(text); m != nil {
		return fmt.Errorf("rate() is specific to AWS; use \"@every %s%c\"", m[1], m[2][0])
	}
	if m := awsCron().FindStringSubmatch(text); m != nil {
		if fields = strings.Fields(m[1]); len(fields) != 6 {
			return errors.New("remove cron() from around the fields")
		}
		return yearError("AWS", fields)
	}
	if err := checkSpaces(fields); err != nil {
		return err
	}
	for n := 5; n < len(fields); n++ {
		if !fieldLike().MatchString(fields[n]) {
			return trailerError(fields[:n], fields[n:])
		}
	}
	switch n := len(fields); {
	case n == 6 && (fields[2] == "?" || fields[4] == "?"): // "?" belongs in a day field
		return yearError("AWS", fields)
	case n == 7 && (fields[3] == "?" || fields[5] == "?"):
		return yearError("Quartz", fields)
	case n == 7 && fields[6] == "*", (n == 6 || n == 7) && years().MatchString(fields[n-1]):
		return errors.New("a year field is not supported; remove it, and write any days of the week as names, such as MON")
	case n < 5 || n > 6:
		return fmt.Errorf("expected 5 to 6 fields, found %d: %v", n, fields)
	}
	return nil
}

// checkSpaces rejects an expression in which spaces split a field, as in "0 9 - 17 * * *". Counting its fields would
// suggest another dialect.
func checkSpaces(fields []string) error {
	joined := strings.Fields(spacedOperator().ReplaceAllString(strings.Join(fields, " "), "$1"))
	if len(joined) == len(fields) {
		return nil
	}
	if _, err := Normalize(joined); err == nil {
		return fmt.Errorf("remove any spaces around commas, hyphens and slashes, because a space ends a field; use %s", quote(joined))
	}
	return nil
}

// trailerError returns the error for words that follow the fields.
func trailerError(fields, trailer []string) error {
	if _, err := time.LoadLocation(trailer[0]); err == nil && len(trailer) == 1 {
		return fmt.Errorf("the time zone goes in front: use %s", quote(append([]string{"CRON_TZ=" + trailer[0]}, fields...)))
	}
	return fmt.Errorf("%s is not part of a schedule; use %s without the user, command or comment", quote(trailer), quote(fields))
}

// yearError returns the error for an expression that ends with a year and numbers the weekdays from 1.
func yearError(dialect string, fields []string) error {
	year, equivalent := fields[len(fields)-1], slices.Clone(fields[:len(fields)-1])
	for i := range equivalent {
		if equivalent[i] == "?" {
			equivalent[i] = "*"
		}
	}
	last := len(equivalent) - 1
	equivalent[last] = nameWeekdays(equivalent[last], 1)
	problem := fmt.Sprintf("this is the %s format, which ends with a year", dialect)
	if _, err := Normalize(equivalent); err != nil {
		return fmt.Errorf("%s; in addition, %w", problem, err)
	}
	if year != "*" {
		return fmt.Errorf("%s; use %s, which runs every year", problem, quote(equivalent))
	}
	return fmt.Errorf("%s; use %s", problem, quote(equivalent))
}

// nameWeekdays replaces the numbers in a weekday field with names, given the number of Sunday. It returns the field
// unchanged if a number is invalid in that numbering.
func nameWeekdays(text string, sunday int) string {
	elements := strings.Split(text, ",")
	for i, element := range elements {
		bounds, _, _ := strings.Cut(element, "/")
		days := strings.Split(bounds, "-")
		for j := range days {
			switch n, err := strconv.Atoi(days[j]); {
			case err != nil:
			case n < sunday || n > 7:
				return text
			default:
				days[j] = weekday.names[(n-sunday)%7]
			}
		}
		elements[i] = strings.Join(days, "-") + element[len(bounds):]
	}
	return strings.Join(elements, ",")
}
