package backendurl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/input/spelling"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A Param is a query parameter.
type Param struct {
	Name, Value string
	Written     string // the name in the URL, for error messages
}

// Params are the parameters of a URL.
type Params []Param

// Lookup returns the last parameter with the given name.
func (ps Params) Lookup(name string) (Param, bool) {
	for _, p := range slices.Backward(ps) {
		if p.Name == name {
			return p, true
		}
	}
	return Param{}, false
}

// Has reports whether the named parameter is present.
func (ps Params) Has(name string) bool {
	_, ok := ps.Lookup(name)
	return ok
}

// Get returns the value of the named parameter, or "".
func (ps Params) Get(name string) string {
	p, _ := ps.Lookup(name)
	return p.Value
}

// Take removes the named parameter and returns its value, or "".
func (ps *Params) Take(name string) string {
	value := ps.Get(name)
	*ps = slices.DeleteFunc(*ps, func(p Param) bool { return p.Name == name })
	return value
}

// Set adds or replaces the named parameter.
func (ps *Params) Set(name, value string) {
	ps.Take(name)
	*ps = append(*ps, Param{Name: name, Value: value, Written: name})
}

// Encode returns the parameters as a query for a SQL driver.
func (ps Params) Encode() string {
	values := url.Values{}
	for _, p := range ps {
		values.Add(p.Name, p.Value)
	}
	return EncodeQuery(values)
}

// EncodeQuery encodes parameters so that both SQL drivers parse them correctly: pgx treats "+" literally, and the MySQL
// driver does not unescape some values.
func EncodeQuery(values url.Values) string {
	return strings.NewReplacer("+", "%20", "%2C", ",").Replace(values.Encode())
}

// A Vocabulary defines the parameters of a store's URLs. Every store also has the TLS parameters, and their spellings
// in other libraries.
type Vocabulary struct {
	Native  []string // the parameters of lockctl and of the store's client library
	Foreign Table
	// Variables specifies that any other parameter is a server variable, which the server validates. It also leaves the
	// validation of native parameters to the client library.
	Variables bool
	// Reserved lists the server variables, in lowercase, whose names differ from one in Foreign only in their separators.
	Reserved []string
}

// Translate parses a query and translates the parameters of other libraries. An error's text continues a sentence whose
// subject is the URL.
func (v Vocabulary) Translate(query string) (Params, error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil, errors.New(malformedQuery(query))
	}
	// An unescaped "?" in a password makes the rest of the password parse as parameters.
	mayBePassword := strings.Contains(query, "@") || v.Variables && strings.Contains(query, "%40")
	var params Params
	for _, name := range slices.Sorted(maps.Keys(values)) {
		rule := v.rule(name)
		switch {
		case rule == nil && mayBePassword:
			return nil, fmt.Errorf("has an unknown parameter: %s", EscapeHint)
		case rule == nil:
			return nil, v.Unknown(name)
		case !v.Variables && v.isNative(name) && (len(values[name]) > 1 || values[name][0] == ""):
			return nil, fmt.Errorf("must specify %s only once, with a value", name)
		}
		for _, value := range values[name] {
			p, err := rule(value)
			if err != nil {
				return nil, fmt.Errorf("has an unusable %s parameter: %w", name, err)
			}
			p.Written = name
			if params, err = params.add(p); err != nil {
				return nil, err
			}
		}
	}
	return params, nil
}

// add appends p unless it is to be ignored or contradicts another spelling of the same parameter, or another value of
// the same TLS parameter.
func (ps Params) add(p Param) (Params, error) {
	if p.Name == "" {
		return ps, nil
	}
	other, found := ps.Lookup(p.Name)
	switch {
	case !found || other.Value == p.Value:
	case p.Name == TLSMode || p.Name == "sslmode" && other.Written == p.Written: // TakeTLS combines modes
	case other.Written != p.Written:
		return nil, contradiction(other.Written, p.Written)
	case isTLSName(p.Name): // client libraries disagree on which value wins
		return nil, fmt.Errorf("must specify %s only once, with a value", p.Written)
	}
	return append(ps, p), nil
}

func contradiction(a, b string) error {
	if a == b {
		return fmt.Errorf("repeats %s with values that contradict each other: remove one of them", a)
	}
	return fmt.Errorf("has both %s and %s, which contradict each other: remove one of them", a, b)
}

var (
	variableName = lazyregexp.New(`^[\w.$]+$`)
	// No session variable begins like a TLS parameter. Letting the server reject a misspelled one would send the
	// password without the protection that the parameter asks for.
	tlsPrefix = lazyregexp.New(`(?i)^(ssl|tls)`)
)

// rule returns the rule for a parameter, or nil if the parameter is unknown.
func (v Vocabulary) rule(name string) Rule {
	keep := func(value string) (Param, error) { return Param{Name: name, Value: value}, nil }
	if v.isNative(name) || slices.Contains(v.Reserved, strings.ToLower(name)) {
		return keep
	}
	for _, table := range []Table{v.Foreign, foreignTLS} {
		if rule, ok := lookUp(table, name); ok {
			return rule
		}
	}
	if v.Variables && variableName().MatchString(name) && !tlsPrefix().MatchString(name) && closest(name, securityParams) == "" {
		return keep
	}
	return nil
}

// securityParams are the other parameters whose misspellings must not reach the server.
var securityParams = []string{"cacert", "fingerprint", "server-name", "channel_binding", "require_auth", "useSSL", "requireSSL"}

func (v Vocabulary) isNative(name string) bool {
	return slices.Contains(v.Native, name) || slices.Contains(tlsParams, name)
}

// Unknown returns the error for an unknown parameter.
func (v Vocabulary) Unknown(name string) error {
	advice := "; valid parameters are " + strings.Join(slices.Concat(v.Native, tlsParams), ", ")
	if v.Variables {
		advice = ", which is neither a connection setting nor a server variable: remove it"
	}
	return fmt.Errorf("has an unknown parameter %.60q%s", name, cmp.Or(v.Suggestion(name), advice))
}

// Suggestion returns the end of a message that suggests the parameter that name is a misspelling of, or "".
func (v Vocabulary) Suggestion(name string) string {
	names := slices.Concat(v.Native, tlsParams)
	for _, table := range []Table{v.Foreign, foreignTLS} {
		names = append(names, strings.Fields(strings.Join(slices.Sorted(maps.Keys(table)), " "))...)
	}
	if similar := closest(name, names); similar != "" && similar != name {
		return "; did you mean " + similar + "?"
	}
	return ""
}

// closest returns the first of the names that word is most likely a misspelling of, or "".
func closest(word string, names []string) string {
	word = Fold(word)
	best, distance := "", 0
	for _, name := range names {
		if d, ok := spelling.Distance(word, Fold(name)); ok && (best == "" || d < distance) {
			best, distance = name, d
		}
	}
	return best
}

// TakeSocket removes the socket parameter and returns its path, or "". host is the URL's host. Libraries disagree on
// which of the two wins, so a remote host is an error.
func (ps *Params) TakeSocket(host string) (string, error) {
	p, ok := ps.Lookup("socket")
	if !ok {
		return "", nil
	}
	path := ps.Take("socket")
	if inner, found := strings.CutPrefix(path, "("); found { // Prisma allows parentheses
		path = strings.TrimSuffix(inner, ")")
	}
	switch {
	case !strings.HasPrefix(path, "/"):
		return "", fmt.Errorf("has an invalid %s: expected the absolute path of a Unix socket", p.Written)
	case host != "" && host != "localhost":
		return "", fmt.Errorf("has both a host and a Unix socket: remove %s, or set the host to localhost", p.Written)
	}
	return path, nil
}
