package recordurl

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// checkAmbiguous rejects limits that have two interpretations, because the wrong one would delete history.
func checkAmbiguous(parameters url.Values) error {
	if err := checkLimit("keep", parameters["keep"], parse.PositiveDuration); err != nil {
		return err
	}
	return checkLimit("size", parameters["size"], parse.Size)
}

// thousands matches a number whose period is a thousands separator in many languages, such as 1.000.
var thousands = lazyregexp.New(`^\s*([1-9]\d{0,2})\.(\d{3})\s*[A-Za-z]`)

// checkLimit checks all values that a URL has for one limit. Equal values may be repeated, in any notation.
func checkLimit[T comparable](name string, texts []string, read func(string) (T, error)) error {
	for _, text := range texts {
		first, _ := read(texts[0])
		value, err := read(text)
		if text != texts[0] && (err != nil || value != first) {
			return invalid(fmt.Sprintf("has both %s=%.60q and %s=%.60q: remove one of them", name, texts[0], name, text))
		}
		if number := thousands().FindStringSubmatch(text); err == nil && number != nil {
			return invalid(fmt.Sprintf("has an ambiguous %s=%.60s: write %s without the period, or %s if the period is a decimal point",
				name, text, number[1]+number[2], plainDecimal(number[1], number[2])))
		}
	}
	return nil
}

// plainDecimal formats a number that has three decimals with fewer or more of them.
func plainDecimal(whole, decimals string) string {
	if !strings.HasSuffix(decimals, "0") {
		return whole + "." + decimals + "0"
	}
	return strings.TrimSuffix(whole+"."+strings.TrimRight(decimals, "0"), ".")
}
