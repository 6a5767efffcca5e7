package access

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/yamlfile"
)

// The default headers in which a proxy passes the authenticated user and the user's groups.
const (
	DefaultUserHeader   = "X-Forwarded-User"
	DefaultGroupsHeader = "X-Forwarded-Groups"
)

// A Policy defines how requests are authenticated and which permissions each user has.
type Policy struct {
	Rules  []Rule
	Tokens []Token
	// UserHeader and GroupsHeader name the headers that trusted proxies set. They default to [DefaultUserHeader] and
	// [DefaultGroupsHeader].
	UserHeader, GroupsHeader string
	// GroupsSeparator separates the group names in GroupsHeader. Defaults to a comma.
	GroupsSeparator string

	warnings    []string     // see Warnings
	backendRefs []backendRef // the backends that the file's rules name
}

// A Token is an API token. A program authenticates by sending it in an "Authorization: Bearer" header.
type Token struct {
	Name   string // the user name that the token authenticates as
	Groups []string
	// File is the path of a file that contains the token. Changing, emptying or deleting the file revokes the token within a
	// second.
	File string
	// Hash is the SHA-256 hash of the token. It is used if File is empty.
	Hash []byte
}

// secret returns the current contents of the token's file, or "" if the file is unusable.
func (t Token) secret() string {
	if info, err := os.Stat(t.File); err != nil || !info.Mode().IsRegular() { // a pipe cannot be reread
		return ""
	}
	data, err := limitfile.Read(t.File, limitfile.Secret)
	if err != nil {
		return ""
	}
	return reload.Trim(data)
}

// hash returns the SHA-256 hash of the current token.
func (t Token) hash() []byte {
	if t.File == "" {
		return t.Hash
	}
	sum := sha256.Sum256([]byte(t.secret()))
	return sum[:]
}

// findToken returns the token with the given secret. The empty string never matches, even if an operator accidentally hashed
// an unset variable.
func (p *Policy) findToken(secret string) (Token, bool) {
	sum := sha256.Sum256([]byte(secret))
	for _, maxAge := range []time.Duration{maxTokenAge, 0} { // a new secret works at once
		for _, t := range p.Tokens {
			if secret != "" && subtle.ConstantTimeCompare(sum[:], tokenFiles.hash(t, maxAge)) == 1 {
				return t, true
			}
		}
	}
	return Token{}, false
}

// ErrUnknown is returned by [Policy.Identify] if a request has no credentials.
var ErrUnknown = errors.New("authentication required")

// Identify authenticates a request. If fromProxy is true, meaning that the request came from a trusted proxy, it uses
// the user header if present. Otherwise, it uses the API token. It returns [ErrUnknown] if the request has no
// credentials, and a different error if they are invalid.
func (p *Policy) Identify(r *http.Request, fromProxy bool) (Person, error) {
	if fromProxy {
		header := cmp.Or(p.UserHeader, DefaultUserHeader)
		users := r.Header.Values(header)
		if len(users) > 1 { // the proxy did not strip the client's own header
			return Person{}, fmt.Errorf("the request has more than one user header (%s); configure the proxy to strip that header from incoming requests", header)
		}
		if len(users) == 1 && strings.TrimSpace(users[0]) != "" {
			who := Person{Name: strings.TrimSpace(users[0])}
			for _, line := range r.Header.Values(cmp.Or(p.GroupsHeader, DefaultGroupsHeader)) {
				for group := range strings.SplitSeq(line, cmp.Or(p.GroupsSeparator, ",")) {
					if group = strings.TrimSpace(group); group != "" {
						who.Groups = append(who.Groups, group)
					}
				}
			}
			return who, nil
		}
	}
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return Person{}, ErrUnknown
	}
	if t, ok := p.findToken(strings.TrimSpace(secret)); ok {
		return Person{Name: t.Name, Groups: t.Groups}, nil
	}
	return Person{}, errors.New("the API token is not valid")
}

// Read parses a policy from YAML data. Its errors include the file name and line number.
//
// An empty list of rules, tokens, groups, users or permissions is valid and grants nothing, so removing the last entry
// of a list revokes that entry. A file without a "rules" field is an error. Callers should show [Policy.Warnings] to
// the operator.
func Read(file string, data []byte) (*Policy, error) {
	p := reader{Reader: yamlfile.Reader{File: file}, secrets: map[[sha256.Size]byte]tokenUse{}}
	err := p.Read(data, yamlfile.Fields{
		"rules": p.rules, "tokens": p.tokens,
		"user-header":      func(n *yaml.Node) error { return p.header(n, &p.UserHeader) },
		"groups-header":    func(n *yaml.Node) error { return p.header(n, &p.GroupsHeader) },
		"groups-separator": func(n *yaml.Node) error { return p.ParseString(n, &p.GroupsSeparator) },
	})
	switch {
	case err != nil:
		return nil, err
	case !p.hasRules:
		return nil, &yamlfile.Error{File: file, Problem: `has no rules: add a rule, or write "rules: []" to deny every request`}
	}
	p.warnings = p.Reader.Warnings
	return &p.Policy, nil
}

// A reader reads a file into a Policy.
type reader struct {
	yamlfile.Reader
	Policy
	hasRules bool // the file has the field, which may be empty
	secrets  map[[sha256.Size]byte]tokenUse
}

func (r *reader) rules(node *yaml.Node) error {
	r.hasRules = true
	return r.List(node, "each rule", func(item *yaml.Node) error {
		var rule Rule
		var hasSubjects, hasMay bool // the rule has the field, which may be empty
		err := r.Fields(item, yamlfile.Fields{
			"groups":   func(n *yaml.Node) error { hasSubjects = true; return r.subjects(n, &rule.Groups) },
			"users":    func(n *yaml.Node) error { hasSubjects = true; return r.subjects(n, &rule.Users) },
			"clusters": func(n *yaml.Node) error { return r.backends(n, &rule.Clusters) },
			"names":    func(n *yaml.Node) error { return r.names(n, &rule.Names) },
			"may":      func(n *yaml.Node) error { hasMay = true; return r.verbs(n, &rule.May) },
		})
		switch {
		case err != nil:
			return err
		case !hasSubjects:
			return r.Errorf(item, `the rule applies to no one: add "groups" or "users"`)
		case !hasMay:
			return r.Errorf(item, `the rule grants no permissions: add "may: [see, ask]" or "may: all", for example`)
		}
		r.Rules = append(r.Rules, rule)
		return nil
	})
}

// grants reads a list in which each item grants access. The list may be empty.
func (r *reader) grants(node *yaml.Node, to *[]string) error {
	if yamlfile.IsBlank(node) {
		return nil
	}
	return r.ParseStrings(node, to)
}

// subjects reads the users or the groups of a rule.
func (r *reader) subjects(node *yaml.Node, to *[]string) error {
	if err := r.grants(node, to); err != nil {
		return err
	}
	for _, name := range *to {
		if strings.Contains(name, "*") {
			r.Warnf(node, `%q matches only that exact name, because "*" is not a wildcard here: list each user, or use a group`, name)
		}
	}
	return nil
}

// restrictions reads a list that narrows a rule. It rejects an empty list, which would match everything, so that
// removing the last item cannot widen the rule.
func (r *reader) restrictions(node *yaml.Node, to *[]string) error {
	if err := r.grants(node, to); err != nil {
		return err
	}
	if len(*to) == 0 {
		return r.Errorf(node, "the list is empty: remove the rule to match nothing, or remove this field to match everything")
	}
	return nil
}

func (r *reader) backends(node *yaml.Node, to *[]string) error {
	if err := r.restrictions(node, to); err != nil {
		return err
	}
	for _, name := range *to {
		r.backendRefs = append(r.backendRefs, backendRef{name, fmt.Sprintf("%s:%d", r.File, node.Line)})
	}
	return nil
}

func (r *reader) names(node *yaml.Node, to *[]string) error {
	if err := r.restrictions(node, to); err != nil {
		return err
	}
	for _, name := range *to {
		if i := strings.IndexByte(name, '*'); i >= 0 && i < len(name)-1 {
			if hint := yamlfile.MissingBracketsHint(node); hint != "" {
				return r.Errorf(node, "%s", hint)
			}
			return r.Errorf(node, `invalid pattern %q: "*" is allowed only at the end`, name)
		}
	}
	return nil
}

func (r *reader) verbs(node *yaml.Node, to *[]Verb) error {
	if yamlfile.IsBlank(node) {
		return nil
	}
	var words []string
	if err := r.ParseList(node, &words); err != nil {
		return err
	}
	known := append(Verbs(), Lock, Take)
	for _, word := range words {
		switch {
		case word == "all":
			*to = append(*to, Verbs()...)
		case slices.Contains(known, Verb(word)):
			*to = append(*to, Verb(word))
		default:
			return r.Errorf(node, "unknown permission %q: use %s, or all", word, strings.ReplaceAll(strings.Trim(fmt.Sprint(known), "[]"), " ", ", "))
		}
	}
	return nil
}

func (r *reader) tokens(node *yaml.Node) error {
	return r.List(node, "each token", func(item *yaml.Node) error {
		t, hash := Token{}, ""
		err := r.Fields(item, yamlfile.Fields{
			"name":   func(n *yaml.Node) error { return r.ParseString(n, &t.Name) },
			"groups": func(n *yaml.Node) error { return r.grants(n, &t.Groups) },
			"file":   func(n *yaml.Node) error { return r.Path(n, &t.File) },
			"sha256": func(n *yaml.Node) error { return r.ParseString(n, &hash) },
		})
		switch {
		case err != nil:
			return err
		case t.Name == "":
			return r.Errorf(item, `the token has no "name": add one to identify the program that uses it`)
		case (t.File == "") == (hash == ""):
			return r.Errorf(item, `the token needs exactly one of "file" and "sha256"`)
		case t.File != "":
			if t.secret() == "" {
				return r.Errorf(item, "the token file is unreadable, empty, too large, or not a regular file: %s", t.File)
			}
		default:
			t.Hash, err = hex.DecodeString(hash)
			if err != nil || len(t.Hash) != sha256.Size {
				return r.Errorf(item, `"sha256" must be 64 hexadecimal digits`)
			}
		}
		r.checkUnique(item, t)
		r.Tokens = append(r.Tokens, t)
		return nil
	})
}

func (r *reader) header(node *yaml.Node, to *string) error {
	if err := r.ParseString(node, to); err != nil {
		return err
	}
	if strings.ContainsAny(*to, " :,;\t\r\n") {
		return r.Errorf(node, "%q is not a valid header name", *to)
	}
	return nil
}
