package parse

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
)

var (
	errNotInteger = errors.New("not an integer")
	errOutOfRange = errors.New("out of range")
	errComma      = errors.New("write the number without commas, and use a period for a decimal point")
	errSeparator  = errors.New("write the number without thousands separators")
	errNotSize    = errors.New("use a number and a unit, such as 500MiB or 2GiB")
)

// Int parses an integer. Leading zeros do not make it octal, so "010" is 10. It also accepts "1_000", "1e6", "5.0" and
// the prefixes 0x, 0o and 0b. It refuses "1,000" and "1.000", whose meaning depends on the writer's language.
func Int(text string) (int, error) { return integer[int](text) }

// Int64 is like [Int], for 64 bits on every platform.
func Int64(text string) (int64, error) { return integer[int64](text) }

func integer[T int | int64](text string) (T, error) {
	text = strings.TrimSpace(text)
	unsigned, _ := cutSign(text)
	if isGrouped(unsigned) {
		return 0, errSeparator
	}
	digits, base := text, 0
	if plain := strings.ReplaceAll(unsigned, "_", ""); isDigits(plain) && isDigit(rune(unsigned[0])) {
		digits, base = strings.ReplaceAll(text, "_", ""), 10
	}
	n, err := strconv.ParseInt(digits, base, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		x, floatErr := strconv.ParseFloat(text, 64)
		if floatErr != nil || x != math.Trunc(x) || math.IsInf(x, 0) {
			return 0, errNotInteger
		}
		if math.Abs(x) < 1<<53 { // larger values may have been rounded
			n, err = int64(x), nil
		}
	}
	if err != nil || int64(T(n)) != n {
		return 0, errOutOfRange
	}
	return T(n), nil
}

// IntBetween is like [Int], but requires a value from least to most.
func IntBetween(text string, least, most int) (int, error) {
	n, err := Int(text)
	if errors.Is(err, errSeparator) {
		return 0, err
	}
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("expected an integer between %d and %d", least, most)
	}
	return n, nil
}

// isGrouped reports whether text is a number with thousands separators, such as 1,000 or 1.000.
func isGrouped(text string) bool {
	groups := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(",.'", r) || unicode.IsSpace(r) })
	for i, group := range groups {
		if !isDigits(group) || len(group) > 3 || i > 0 && len(group) < 3 {
			return false
		}
	}
	return len(groups) > 1 && groups[0][0] != '0'
}

// Size parses a positive size with a unit, and returns it in bytes. KB to TB are powers of 1000. KiB to TiB, Ki to Ti
// and K to T are powers of 1024. Case is ignored, except that a lone "m" is refused: it may be a misplaced duration.
func Size(text string) (int64, error) {
	text = strings.TrimSpace(text)
	number := strings.TrimRightFunc(text, unicode.IsLetter)
	unit := strings.ToLower(text[len(number):])
	if strings.Contains(number, ",") {
		return 0, errComma
	}
	x, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err != nil || unit == "" || text == number+"m" || math.IsNaN(x) {
		return 0, errNotSize
	}
	power := 1 + strings.IndexByte("kmgt", unit[0])
	base := map[string]float64{"": 1024, "i": 1024, "ib": 1024, "b": 1000}[unit[1:]]
	x *= math.Pow(base, float64(power))
	if power == 0 || x <= 0 || x >= math.MaxInt64 {
		return 0, errNotSize
	}
	return max(int64(x), 1), nil
}

// Bool parses true, yes, on and 1, their opposites, and the initials t, y, f and n. Case is ignored.
func Bool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("expected true or false")
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

func isDigits(text string) bool { return text != "" && strings.TrimFunc(text, isDigit) == "" }

// isDecimal reports whether text consists of digits and at most one decimal point.
func isDecimal(text string) bool { return isDigits(strings.Replace(text, ".", "", 1)) }
