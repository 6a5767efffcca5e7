package recordurl

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// checkAmbiguous rejects limits that have two interpretations, because the wrong one would delete history.
func checkAmbiguous(parameters url.Values) error {
	for name, values := range parameters {
		if name == "keep" || name == "size" {
			continue
		}
		// The error omits the value, which may be a secret.
		if found := misplacedLimit().FindStringSubmatch(strings.Join(values, "\n")); found != nil {
			return invalid(fmt.Sprintf("has %q in the value of another parameter: write &%s=", found[0], found[1]))
		}
	}
	if err := checkLimit("keep", parameters["keep"], parse.PositiveDuration); err != nil {
		return err
	}
	return checkLimit("size", parameters["size"], parse.Size)
}

var (
	// misplacedLimit matches a limit that is part of something else, because it follows the wrong separator.
	misplacedLimit = lazyregexp.New(`[?&;,](keep|size)=`)
	// thousands matches a number whose period is a thousands separator in many languages, such as 1.000.
	thousands = lazyregexp.New(`^\s*([1-9]\d{0,2})\.(\d{3})\s*[A-Za-z]`)
)

// typoWarner returns the function that reports a URL's misplaced parameters. It omits a writer's misplaced limits, which
// checkAmbiguous and checkFileName report.
func typoWarner(o *Options) func(problem string) {
	return func(problem string) {
		if o.Warn != nil && (o.ReadOnly || !misplacedLimit().MatchString(problem)) {
			o.Warn(problem)
		}
	}
}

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

// checkFileName refuses to create a file whose name contains a limit, as in sqlite:history.db&keep=365d. An existing
// file may hold history, so it only causes a warning. A percent-encoded separator is deliberate.
func checkFileName(u *url.URL, file string, warn func(string)) error {
	found := misplacedLimit().FindStringSubmatch(u.Opaque + u.EscapedPath())
	if found == nil {
		return nil
	}
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return invalid(fmt.Sprintf("has %q in its file name: write ?%s= to set the limit", found[0], found[1]))
	}
	if warn != nil {
		warn(fmt.Sprintf("%q is part of the file name %q and sets no limit: append ?%s= and a value to the URL", found[0], file, found[1]))
	}
	return nil
}
