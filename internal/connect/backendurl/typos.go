package backendurl

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// CheckTypos finds the mistakes that change a URL's meaning without making it malformed: a parameter that follows the
// wrong separator and so becomes part of the path or of another value, and trailing white space.
//
// Other clients may hold locks under such a URL, so it is never reinterpreted. CheckTypos returns a
// *recipes.InvalidError if the URL would lose a security parameter, and otherwise calls warn, which may be nil. It skips
// passwords and percent-encoded separators, and reports no values.
func CheckTypos(raw string, warn func(problem string)) error {
	if problem := StartProblem(raw); problem != "" {
		return &recipes.InvalidError{Field: "URL", Problem: problem}
	}
	raw, _ = CutUserinfo(raw)
	isFile := strings.HasPrefix(raw, "sqlite:") // has no security parameters
	found := findMisplaced(raw)
	for _, m := range found {
		if !isFile && (isTLSName(m.name) || isCredential(m.name)) {
			return &recipes.InvalidError{Field: "URL", Problem: m.problem()}
		}
	}
	if warn == nil {
		return nil
	}
	if len(found) > 0 {
		warn("the URL " + found[0].problem())
	}
	if last, _ := utf8.DecodeLastRuneInString(raw); unicode.IsSpace(last) {
		warn("the URL ends with " + DescribeSpace(last) + ", which counts as part of it: remove it" + moveWarning)
	}
	return nil
}

// StartProblem describes the quote or white space that precedes a URL's scheme, or returns "" if there is none.
func StartProblem(raw string) string {
	switch first, _ := utf8.DecodeRuneInString(raw); {
	case unicode.IsSpace(first):
		return "begins with " + DescribeSpace(first) + ": remove it"
	case strings.ContainsRune(`"'“‘`, first):
		return "begins with a quotation mark: remove the quotes around the URL"
	}
	return ""
}

// DescribeSpace names a white space character for a message.
func DescribeSpace(r rune) string {
	switch r {
	case '\r':
		return "a carriage return (from a file with Windows line endings)"
	case '\n':
		return "a line break"
	}
	return "white space"
}

const moveWarning = "; if that changes where locks are stored, switch all clients at the same time"

// A misplaced is a parameter that follows the wrong separator.
type misplaced struct {
	separator, name string
	within          string // the parameter whose value contains it, or "" for the address or path
	// mayBePassword specifies that an "@" follows, so the text could be part of a password with an unescaped "/" or "?".
	mayBePassword bool
}

// embeddedParam also matches JDBC's ssl, which needs no value.
var embeddedParam = lazyregexp.New(`([?&;])(?:amp;)?(?:([A-Za-z][\w.-]*)=|(ssl)$)`)

// findMisplaced returns the misplaced parameters of a URL that has no userinfo.
func findMisplaced(raw string) (found []misplaced) {
	lastAt := strings.LastIndex(raw, "@")
	search := func(text, within string, offset int) {
		for _, m := range embeddedParam().FindAllStringSubmatch(text, -1) {
			found = append(found, misplaced{m[1], m[2] + m[3], within, lastAt >= offset})
		}
	}
	location, query, _ := strings.Cut(raw, "?")
	search(location, "", 0)
	offset := len(location) + 1
	for parameter := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(parameter, "="); !isPassword(name) {
			search(value, name, offset)
		}
		offset += len(parameter) + 1
	}
	return found
}

// problem continues a sentence whose subject is the URL.
func (m misplaced) problem() string {
	if m.mayBePassword {
		return `has a parameter after the wrong separator: write "?" before the first parameter and "&" before the others, and ` + EscapeHint
	}
	place, separator := "its address or path", "?"
	if m.within != "" {
		place, separator = fmt.Sprintf("the value of %.60q", m.within), "&"
	}
	return fmt.Sprintf(`has "%s%.60s=" in %s, where it sets no parameter: write %s%.60[2]s=, or %%%[5]X for a literal %[1]q%[6]s`,
		m.separator, m.name, place, separator, m.separator, moveWarning)
}

// malformedQuery explains why url.ParseQuery has rejected a query.
func malformedQuery(query string) string {
	switch {
	case strings.Contains(query, "&amp;"):
		return `has a malformed query string: replace "&amp;" with "&"`
	case strings.Contains(query, ";"):
		return `has a malformed query string: separate parameters with "&", and write %3B for a literal ";"`
	}
	return "has a malformed query string"
}

// isTLSName reports whether a parameter concerns the encryption of the connection or the identity of the server, in any
// library's spelling.
func isTLSName(name string) bool {
	_, foreign := lookUp(foreignTLS, name)
	others := slices.Concat(tlsParams, securityParams, []string{"gssencmode", "requirepeer", "allowPublicKeyRetrieval", "serverPubKey"})
	return foreign || tlsPrefix().MatchString(name) || slices.ContainsFunc(others, func(other string) bool { return Fold(other) == Fold(name) })
}

func isPassword(name string) bool {
	name = Fold(name)
	return strings.HasSuffix(name, "password") || name == "passwd"
}

func isCredential(name string) bool {
	return isPassword(name) || hasWord("user username passwordfile passfile sentineluser sentinelusername sentinelpasswordfile sasl keytab ccache acl", Fold(name))
}
