package cronexpr

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// ErrNever means that a schedule names a date that does not exist, which is a common way to disable a crontab line.
var ErrNever = errors.New("the schedule never matches any date")

var (
	longName    = lazyregexp.New(`[A-Za-z]{4,}`)
	randomRange = lazyregexp.New(`^(\w*)~(\w*)(?:/([1-9]\d?))?$`)
)

// FromCrontab converts the five time fields of a crontab line to fields that the cron library reads as cron(8) would.
// It returns an error if there are none. seed determines the values of random ranges such as "0~30", so that all hosts
// choose the same ones.
func FromCrontab(typed [5]string, seed string) ([]string, error) {
	fields := typed[:]
	for i, f := range layout(fields) {
		elements := strings.Split(longName().ReplaceAllStringFunc(fields[i], abbreviate), ",")
		for j := range elements {
			elements[j] = f.choose(elements[j], int(crc32.ChecksumIEEE([]byte(seed+f.name))>>1))
		}
		fields[i] = strings.Join(elements, ",")
	}
	fields, err := Normalize(fields)
	if err != nil {
		return nil, err
	}
	days, months, weekdays := fields[2], month.values(fields[3]), fields[4]
	both := isWildcard(days) || isWildcard(weekdays)
	switch {
	case both != strings.ContainsAny(days[:1]+weekdays[:1], "*?"):
		return nil, fmt.Errorf("cron combines the day of the month (%s) and the day of the week (%s) in a way that lockctl cannot; "+
			"set one of them to *, and check the date in the command", days, weekdays)
	case both && len(monthsWithout(day.values(days)[0], months)) == len(months):
		return nil, ErrNever
	}
	return fields, nil
}

// IsExtraField reports whether the word after five time fields looks like a sixth one, as opposed to a user or a command.
func IsExtraField(word string) bool {
	return word != "" && strings.Trim(word, "0123456789*?,/-") == "" || weekday.check(word) == nil
}

// abbreviate returns the first three letters of a day's or month's name, and any other word unchanged.
func abbreviate(word string) string {
	matches := func(name string) bool { return strings.HasPrefix(strings.ToLower(name), strings.ToLower(word)) }
	for n := range 12 {
		if slices.ContainsFunc([]string{time.Month(n + 1).String(), time.Weekday(n % 7).String()}, matches) {
			return word[:3]
		}
	}
	return word
}

// choose replaces a valid random range with one of its values, or with an offset if it has a step. It returns any other
// element unchanged.
func (f field) choose(element string, random int) string {
	m := randomRange().FindStringSubmatch(element)
	if m == nil {
		return element
	}
	s, err := f.parse(cmp.Or(m[1], strconv.Itoa(f.min)) + "-" + cmp.Or(m[2], strconv.Itoa(f.max)) + "/" + cmp.Or(m[3], "1"))
	switch {
	case err != nil || s.first > s.last:
		return element
	case m[3] != "":
		return fmt.Sprintf("%d-%d/%d", s.first+random%min(s.step, s.last-s.first+1), s.last, s.step)
	case f.name == day.name && s.first <= 28:
		s.last = min(s.last, 28) // the choice is permanent, so it must exist in every month
	}
	return strconv.Itoa(s.first + random%(s.last-s.first+1))
}
