// Package lazyregexp compiles package-level regular expressions on first use, so that they do not slow down the start of
// every command.
package lazyregexp

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// A Regexp returns the compiled expression. It is safe for concurrent use.
type Regexp func() *regexp.Regexp

// New returns a Regexp that panics if expr is invalid. In a test binary, New itself panics, so that an expression is
// checked even if no test uses it.
func New(expr string) Regexp {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
	if len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") {
		compiled()
	}
	return compiled
}
