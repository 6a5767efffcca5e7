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

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/yamlfile"
)

// The headers in which proxies say who somebody is, unless a policy names others.
const (
	DefaultUserHeader   = "X-Forwarded-User"
	DefaultGroupsHeader = "X-Forwarded-Groups"
)

// A Policy says who may do what, and how people are known.
type Policy struct {
	Rules  []Rule
	Tokens []Token
	// UserHeader and GroupsHeader are the headers of trusted proxies. "" stands for the defaults.
	UserHeader, GroupsHeader string
	// GroupsSeparator is what the header has between groups. Defaults to a comma.
	GroupsSeparator string

	warnings []string      // see Warnings
	clusters []clusterName // that the file's rules name
}

// A Token is what a program says to be known, as "Authorization: Bearer …".
type Token struct {
	Name   string // as whom the program is known
	Groups []string
	// File is the name of a file that has the token. It is read for each request: to remove or empty it revokes the token.
	File string
	// Hash is the SHA-256 of the token, if there is no File.
	Hash []byte
}

// secret is the token that the file has now, "" if it has none.
func (t Token) secret() string {
	if info, err := os.Stat(t.File); err != nil || !info.Mode().IsRegular() { // a pipe can't be read again
		return ""
	}
	data, err := os.ReadFile(t.File)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(strings.TrimPrefix(string(data), "\uFEFF"))
}

// hash returns the SHA-256 of the token as it is now.
func (t Token) hash() []byte {
	if t.File == "" {
		return t.Hash
	}
	sum := sha256.Sum256([]byte(t.secret()))
	return sum[:]
}

// is reports whether a text is the token. An empty one never is, also if somebody has hashed a variable that was not set.
func (t Token) is(text string) bool {
	sum := sha256.Sum256([]byte(text))
	return text != "" && subtle.ConstantTimeCompare(sum[:], t.hash()) == 1
}

// ErrUnknown says that a request does not tell who sends it.
var ErrUnknown = errors.New("nobody has said who you are")

// Identify says who sends a request: the person that a proxy names, if the request comes from a trusted one, or else the
// program that has the token. It returns ErrUnknown if nobody says so, and another error for a wrong token.
func (p *Policy) Identify(r *http.Request, fromProxy bool) (Person, error) {
	if fromProxy {
		users := r.Header.Values(cmp.Or(p.UserHeader, DefaultUserHeader))
		if len(users) > 1 { // the proxy has left what the browser has sent
			return Person{}, errors.New("the proxy names several users: have it remove the headers that browsers send")
		}
		if len(users) == 1 && strings.TrimSpace(users[0]) != "" {
			who := Person{Name: strings.TrimSpace(users[0])}
			for _, line := range r.Header.Values(cmp.Or(p.GroupsHeader, DefaultGroupsHeader)) {
				for group := range strings.SplitSeq(line, cmp.Or(p.GroupsSeparator, ",")) {
					who.Groups = append(who.Groups, strings.TrimSpace(group))
				}
			}
			return who, nil
		}
	}
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return Person{}, ErrUnknown
	}
	secret = strings.TrimSpace(secret)
	for _, t := range p.Tokens {
		if t.is(secret) {
			return Person{Name: t.Name, Groups: t.Groups}, nil
		}
	}
	return Person{}, errors.New("that token is not known here")
}

// Read reads a policy from a file in YAML. Its errors say what is wrong, and in which line.
//
// An empty list of rules, tokens, groups, users or verbs is valid and grants nothing, so that removing the last entry of a
// list revokes that entry. A file without a "rules" field is an error. Show Policy.Warnings to the operator.
func Read(file string, data []byte) (*Policy, error) {
	p := reader{Reader: yamlfile.Reader{File: file}, secrets: map[[sha256.Size]byte]tokenUse{}}
	err := p.Read(data, yamlfile.Fields{
		"rules": p.rules, "tokens": p.tokens,
		"user-header":      func(n *yaml.Node) error { return p.header(n, &p.UserHeader) },
		"groups-header":    func(n *yaml.Node) error { return p.header(n, &p.GroupsHeader) },
		"groups-separator": func(n *yaml.Node) error { return p.Text(n, &p.GroupsSeparator) },
	})
	switch {
	case err != nil:
		return nil, err
	case !p.hasRules:
		return nil, &yamlfile.Error{File: file, Problem: `has no rules: add some, or write "rules: []" to refuse every request`}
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
		var hasWho, hasMay bool // the rule has the field, which may be empty
		err := r.Fields(item, yamlfile.Fields{
			"groups":   func(n *yaml.Node) error { hasWho = true; return r.grants(n, &rule.Groups) },
			"users":    func(n *yaml.Node) error { hasWho = true; return r.grants(n, &rule.Users) },
			"clusters": func(n *yaml.Node) error { return r.backends(n, &rule.Clusters) },
			"names":    func(n *yaml.Node) error { return r.names(n, &rule.Names) },
			"may":      func(n *yaml.Node) error { hasMay = true; return r.verbs(n, &rule.May) },
		})
		switch {
		case err != nil:
			return err
		case !hasWho:
			return r.Errorf(item, "is for nobody: name groups or users")
		case !hasMay:
			return r.Errorf(item, "allows nothing: say what they may, such as [see, ask], or all")
		}
		r.Rules = append(r.Rules, rule)
		return nil
	})
}

// grants reads a list in which each item grants access. The list may be empty.
func (r *reader) grants(node *yaml.Node, to *[]string) error {
	if yamlfile.Blank(node) {
		return nil
	}
	return r.Texts(node, to)
}

// some reads a list that narrows a rule. A Rule takes an empty one for all, which nobody means who removes its last item.
func (r *reader) some(node *yaml.Node, to *[]string) error {
	if err := r.grants(node, to); err != nil {
		return err
	}
	if len(*to) == 0 {
		return r.Errorf(node, "is empty: remove the rule to allow none, or this field to allow all")
	}
	return nil
}

func (r *reader) backends(node *yaml.Node, to *[]string) error {
	if err := r.some(node, to); err != nil {
		return err
	}
	for _, name := range *to {
		r.clusters = append(r.clusters, clusterName{name, fmt.Sprintf("%s:%d", r.File, node.Line)})
	}
	return nil
}

func (r *reader) names(node *yaml.Node, to *[]string) error {
	if err := r.some(node, to); err != nil {
		return err
	}
	for _, name := range *to {
		if i := strings.IndexByte(name, '*'); i >= 0 && i < len(name)-1 {
			if hint := yamlfile.Unbracketed(node); hint != "" {
				return r.Errorf(node, "%s", hint)
			}
			return r.Errorf(node, `%q has a "*" before its end`, name)
		}
	}
	return nil
}

func (r *reader) verbs(node *yaml.Node, to *[]Verb) error {
	if hint := yamlfile.Unbracketed(node); hint != "" {
		return r.Errorf(node, "%s", hint)
	}
	var words []string
	if err := r.grants(node, &words); err != nil {
		return err
	}
	if slices.Equal(words, []string{"all"}) {
		*to = Verbs()
		return nil
	}
	for _, word := range words {
		if !slices.Contains(Verbs(), Verb(word)) {
			return r.Errorf(node, "%q is none of %s, or all", word, strings.Trim(fmt.Sprint(Verbs()), "[]"))
		}
		*to = append(*to, Verb(word))
	}
	return nil
}

func (r *reader) tokens(node *yaml.Node) error {
	return r.List(node, "each token", func(item *yaml.Node) error {
		t, hash := Token{}, ""
		err := r.Fields(item, yamlfile.Fields{
			"name":   func(n *yaml.Node) error { return r.Text(n, &t.Name) },
			"groups": func(n *yaml.Node) error { return r.grants(n, &t.Groups) },
			"file":   func(n *yaml.Node) error { return r.Path(n, &t.File) },
			"sha256": func(n *yaml.Node) error { return r.Text(n, &hash) },
		})
		switch {
		case err != nil:
			return err
		case t.Name == "":
			return r.Errorf(item, "has no name, under which its program is known")
		case (t.File == "") == (hash == ""):
			return r.Errorf(item, "has either a file with the token, or the sha256 of it")
		case t.File != "":
			if t.secret() == "" {
				return r.Errorf(item, "its file can't be read, is empty, or is no regular file: %s", t.File)
			}
		default:
			if t.Hash, err = hex.DecodeString(hash); err != nil || len(t.Hash) != sha256.Size {
				return r.Errorf(item, "its sha256 is not one of 64 hexadecimal digits")
			}
		}
		r.checkUnique(item, t)
		r.Tokens = append(r.Tokens, t)
		return nil
	})
}

func (r *reader) header(node *yaml.Node, to *string) error {
	if err := r.Text(node, to); err != nil {
		return err
	}
	if strings.ContainsAny(*to, " :\t\r\n") {
		return r.Errorf(node, "%q is not the name of a header", *to)
	}
	return nil
}
