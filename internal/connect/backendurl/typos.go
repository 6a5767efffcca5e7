package backendurl

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// CheckTypos returns a *recipes.InvalidError for the mistakes that change a URL's meaning without making it malformed: a
// parameter that follows the wrong separator, trailing white space, and a mistyped root, file name or prefix. The client would
// otherwise lose a setting, or not exclude the clients with the correct URL.
//
// Other clients may hold locks under such a URL, so it is never reinterpreted, and percent-encoding still selects it.
// CheckTypos skips passwords, and reports no values.
func CheckTypos(raw string) error {
	problem := StartProblem(raw)
	if problem == "" {
		raw, _ = CutUserinfo(raw)
		problem = findTypo(raw)
	}
	if problem != "" {
		return &recipes.InvalidError{Field: "URL", Problem: problem}
	}
	return nil
}

// findTypo describes the first mistake in a URL that has no userinfo, or returns "".
func findTypo(raw string) string {
	if found := findMisplaced(raw); len(found) > 0 {
		// A lost security parameter explains more than the others.
		i := slices.IndexFunc(found, func(m misplaced) bool { return isTLSName(m.name) || isCredential(m.name) })
		return found[max(i, 0)].problem()
	}
	if last, _ := utf8.DecodeLastRuneInString(raw); unicode.IsSpace(last) {
		return "ends with " + DescribeSpace(last) + ": remove it, or percent-encode it" + moveWarning
	}
	location, query, _ := strings.Cut(Canonical(raw), "?")
	scheme, rest, _ := strings.Cut(location, ":")
	switch {
	case scheme == "sqlite":
		return nameProblem("file name", path.Base(rest), strayText)
	case strings.Contains(rest, "@"): // the path may be part of a password, which the driver reports
	case scheme == "etcd" || scheme == "zk":
		_, root, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "/")
		return nameProblem("root", "/"+strings.TrimSuffix(root, "/"), strayText, strayInRoot)
	}
	for parameter := range strings.SplitSeq(query, "&") {
		if prefix, ok := strings.CutPrefix(parameter, "prefix="); ok {
			return nameProblem("prefix", prefix, strayText)
		}
	}
	return ""
}

// A typo is a pattern whose first group is the character that percent-encoding must hide.
type typo struct {
	pattern func() *regexp.Regexp
	what    string
}

var (
	strayText = []typo{
		{lazyregexp.New(`(\$)[\w{(]`), "contains an unexpanded variable"},
		{lazyregexp.New(`(\{)\{`), "contains an unexpanded template"},
		{lazyregexp.New("([\"'`\\\\,;])$"), "ends with stray punctuation"},
	}
	strayInRoot = []typo{
		{lazyregexp.New(`[/,:](?:ttl|tls|user|password-file|cacert|cert|key|acl|sasl)(=)`), `contains a parameter, which must follow "?"`},
		{lazyregexp.New(`(,)[\w.\[\]:-]+(?::\d|/)`), "contains a server, which must precede the root"},
		{lazyregexp.New(`[^/.]([&.:_-])$`), "ends with a separator, as if a variable were empty"},
	}
)

// nameProblem describes the first typo in a root, a file name or a prefix, or returns "".
func nameProblem(kind, name string, typos ...[]typo) string {
	for _, t := range slices.Concat(typos...) {
		if m := t.pattern().FindStringSubmatch(name); m != nil {
			return fmt.Sprintf("has a %s that %s: correct it, or write %%%X for a literal %[3]q%s", kind, t.what, m[1], moveWarning)
		}
	}
	return ""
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
