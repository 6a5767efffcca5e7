// Package contexts reads and edits the files that define named contexts. A context is a backend URL with its credential
// files and the address of its console. Package backend decides which context a command uses.
package contexts

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A Context is a named backend. It never contains a password. Its JSON form is part of "lockctl context ls -o json".
type Context struct {
	Name             string `json:"name"`                         // the context's name
	Backend          string `json:"url"`                          // the backend's URL, with its parameters
	PasswordFile     string `json:"password_file,omitempty"`      // the file that contains the password
	CACert           string `json:"cacert,omitempty"`             // the CA certificate file
	Cert             string `json:"cert,omitempty"`               // the client certificate file
	Key              string `json:"key,omitempty"`                // the client certificate's private key file
	Console          string `json:"console,omitempty"`            // the console's URL
	ConsoleTokenFile string `json:"console_token_file,omitempty"` // the file that contains the console's API token

	File string `json:"file,omitempty"` // the file that defines the context; "context ls" always prints it
}

// A Setting is one field of a context.
type Setting struct {
	Key    string // in the file; also the name of the flag
	Value  *string
	IsFile bool // the value is a path
	isURL  bool // the setting is the parameter of the backend URL that has the same name
}

// Settings returns the context's settings, in the order in which they are written.
func (c *Context) Settings() []Setting {
	return []Setting{
		{"backend", &c.Backend, false, false},
		{"password-file", &c.PasswordFile, true, true},
		{"cacert", &c.CACert, true, true},
		{"cert", &c.Cert, true, true},
		{"key", &c.Key, true, true},
		{"console", &c.Console, false, false},
		{"console-token-file", &c.ConsoleTokenFile, true, false},
	}
}

// URL returns the backend URL with the credential files as parameters.
func (c *Context) URL() string {
	full := c.Backend
	for _, s := range c.Settings() {
		if !s.isURL || *s.Value == "" {
			continue
		}
		switch {
		case !strings.Contains(full, "?"):
			full += "?"
		case !strings.HasSuffix(full, "?") && !strings.HasSuffix(full, "&"):
			full += "&"
		}
		full += s.Key + "=" + escapePath(*s.Value)
	}
	return full
}

// maxNameLength is the maximum length of a backend's name in bytes.
const maxNameLength = 64

// ErrName reports an invalid name. It does not quote the name, which may be a misplaced URL with a password.
var ErrName = fmt.Errorf(`a context name must be 1 to %d letters, digits, "-", "_" or ".", and must not start with "-"`, maxNameLength)

// CheckName returns ErrName if name is not a valid context name.
func CheckName(name string) error {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	if i := strings.IndexFunc(name, unicode.IsSpace); i >= 0 {
		return fmt.Errorf("%w; this one contains %s", ErrName, backendurl.DescribeSpace(rune(name[i])))
	}
	if name == "" || len(name) > maxNameLength || strings.Trim(name, plain) != "" || name[0] == '-' {
		return ErrName
	}
	return nil
}

// shellVariable matches a variable at the start of a value, a host or a path, or in braces.
var shellVariable = lazyregexp.New(`(^|[:/=@])\$[A-Z_]{2}|\$\{`)

// Check returns an error if the settings contain a password or contradict each other. The error never quotes a value.
func (c *Context) Check() error {
	if c.Backend == "" {
		return errors.New("the backend URL is missing")
	}
	if err := c.checkNoPassword(); err != nil {
		return err
	}
	for _, s := range c.Settings() {
		if shellVariable().MatchString(*s.Value) {
			return fmt.Errorf("%s contains a shell variable, which is not expanded; write out its value, or ~/ for the home directory", s.Key)
		}
	}
	if problem := backendurl.StartProblem(c.Backend); problem != "" {
		return errors.New("the backend URL " + problem)
	}
	if strings.ContainsAny(c.Backend, "\r\n") {
		return errors.New("the backend URL contains a line break")
	}
	for _, s := range c.Settings() {
		switch scheme := scheme(c.Backend); {
		case !s.isURL || *s.Value == "":
		case scheme == "sqlite" || scheme == "k8s" || scheme == "dynamodb":
			return fmt.Errorf("%s does not apply to a %s backend", s.Key, scheme)
		case hasParameter(c.Backend, s.Key):
			return fmt.Errorf("%s is also a parameter of the backend URL; remove one of them", s.Key)
		}
	}
	return c.checkConsole()
}

func (c *Context) checkConsole() error {
	u, err := url.Parse(c.Console)
	switch {
	case c.Console == "" && c.ConsoleTokenFile != "":
		return errors.New("console-token-file requires console")
	case c.Console == "":
		return nil
	case strings.Contains(c.Console, "@") || mayHavePassword(c.Console):
		return errors.New("the console URL contains credentials, which a context never stores; " +
			"use console-token-file, or set the URL in LOCKCTL_CONSOLE")
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.ContainsAny(c.Console, "?#"):
		return errors.New("the console URL must be an address such as http://host:8700, without parameters")
	}
	return nil
}

func scheme(backendURL string) string {
	scheme, _, _ := strings.Cut(backendurl.Canonical(backendURL), ":")
	return scheme
}

func hasParameter(backendURL, name string) bool {
	_, query, _ := strings.Cut(backendURL, "?")
	values, _ := url.ParseQuery(query) // the driver reports a malformed query
	return values.Has(name)
}
