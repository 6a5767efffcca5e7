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

// A field describes one position in an expression.
type field struct {
	name     string
	min, max int
	names    []string      // of the values from min on
	unit     time.Duration // 0 if the values are not evenly spaced
}

var (
	second  = field{name: "second", max: 59, unit: time.Second}
	minute  = field{name: "minute", max: 59, unit: time.Minute}
	hour    = field{name: "hour", max: 23, unit: time.Hour}
	day     = field{name: "day of the month", min: 1, max: 31, unit: 24 * time.Hour}
	month   = field{name: "month", min: 1, max: 12, names: strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")}
	weekday = field{name: "day of the week", max: 6, names: strings.Fields("SUN MON TUE WED THU FRI SAT"), unit: 24 * time.Hour}
)

// layout returns the fields of an expression that has five or six.
func layout(fields []string) []field {
	return []field{second, minute, hour, day, month, weekday}[6-len(fields):]
}

func (f field) size() int { return f.max - f.min + 1 }

// A span is one element of a field's list. In the weekday field, last can be 7 for Sunday.
type span struct{ first, last, step int }

// extension matches the elements that only Quartz, AWS or Jenkins support.
var extension = lazyregexp.New(`(?i)^(L(W|-\d+)?|\d+W|(\d|[a-z]{3})(L|#\d)|H(\(.*\))?(/\d+)?)$`)

// check returns the first error in a field's text.
func (f field) check(text string) error {
	for element := range strings.SplitSeq(text, ",") {
		s, err := f.parse(element)
		switch {
		case extension().MatchString(element) && strings.EqualFold(element[:1], "H"):
			return fmt.Errorf("%q is specific to Jenkins; choose a fixed %s", element, f.name)
		case extension().MatchString(element):
			return fmt.Errorf("%q is not supported, nor are other uses of L, W and #; "+
				"schedule every candidate day, such as 28-31 or FRI, and check the date in the job", element)
		case err != nil:
			return err
		case s.first > s.last:
			return fmt.Errorf("the range %s is reversed; to wrap around, use %s", element, f.unwrap(s))
		case s.step > f.size():
			return fmt.Errorf("the step in %s exceeds the range of the %s, so only the first value would match%s", element, f.name, f.interval(s.step))
		}
	}
	return nil
}

// parse parses one element of a list.
func (f field) parse(element string) (s span, err error) {
	bounds, step, hasStep := strings.Cut(element, "/")
	first, last, isRange := strings.Cut(bounds, "-")
	s = span{f.min, f.max, 1}
	if hasStep {
		s.step, err = strconv.Atoi(step)
		if err != nil || s.step < 1 {
			return s, fmt.Errorf("the step in %q must be a positive number", element)
		}
	}
	switch {
	case element == "":
		return s, errors.New("a list has an empty element; remove any spaces around commas")
	case bounds == "*", bounds == "?":
		return s, nil
	}
	s.first, err = f.value(first)
	if err != nil {
		return s, err
	}
	switch {
	case isRange:
		s.last, err = f.value(last)
	case !hasStep, s.first > f.max:
		s.last = s.first
	}
	if f.name == weekday.name && s.last == 0 && s.first > 0 { // as in FRI-SUN
		s.last = 7
	}
	return s, err
}

// value parses a number or a name.
func (f field) value(text string) (int, error) {
	if i := slices.IndexFunc(f.names, func(name string) bool { return name == strings.ToUpper(text) }); i >= 0 {
		return f.min + i, nil
	}
	highest, names := f.max, ""
	if f.name == weekday.name {
		highest = 7
	}
	if n, err := strconv.Atoi(text); err == nil && n >= f.min && n <= highest {
		return n, nil
	}
	if f.names != nil {
		names = fmt.Sprintf(" or %s to %s", f.names[0], f.names[len(f.names)-1])
	}
	return 0, fmt.Errorf("the %s must be %d to %d%s, not %q", f.name, f.min, highest, names, text)
}

// values returns the values that a valid field matches, in ascending order.
func (f field) values(text string) (all []int) {
	for element := range strings.SplitSeq(text, ",") {
		s, _ := f.parse(element)
		all = append(all, f.expand(s)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// expand returns the values of a span. A reversed span wraps around.
func (f field) expand(s span) (all []int) {
	if s.first > s.last {
		s.last += f.size()
	}
	for n := s.first; n <= s.last; n += min(max(s.step, 1), 2*f.size()) {
		all = append(all, f.min+(n-f.min)%f.size())
	}
	return all
}

// unwrap returns a list that is equivalent to a reversed span.
func (f field) unwrap(s span) string {
	if s.step > 1 || s.first >= f.max || s.last == f.min {
		return join(f.expand(s))
	}
	return fmt.Sprintf("%d-%d,%d-%d", s.first, f.max, f.min, s.last)
}

// interval suggests an interval of n of the field's units. It returns "" if there is no such interval.
func (f field) interval(n int) string {
	const longest = 366 * 24 * time.Hour
	if f.unit == 0 || n > int(longest/f.unit) {
		return ""
	}
	suffix := map[time.Duration]string{time.Second: "s", time.Minute: "m", time.Hour: "h"}[f.unit]
	if suffix == "" {
		suffix = "d"
	}
	return fmt.Sprintf("; for a fixed interval, use \"@every %d%s\"", n, suffix)
}

func join(values []int) string {
	texts := make([]string, len(values))
	for i, n := range values {
		texts[i] = strconv.Itoa(n)
	}
	return strings.Join(texts, ",")
}
