package backend

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/contexts"
)

// The environment variables that select a backend.
const (
	URLVariable     = "LOCKCTL_BACKEND"
	ContextVariable = "LOCKCTL_CONTEXT"
	// parentVariable passes a lockctl's context on to nested ones, in JSON. It is a copy, because the contexts may change
	// while the command runs. For --backend, it has a URL and no name.
	parentVariable = "LOCKCTL_PARENT"
)

// A selection is the user's choice of backends. It is empty for the default backend.
type selection struct {
	urls     []string           // each may have an alias
	contexts []contexts.Context // either alone, or describing the same backend as urls
	warning  string
}

// choose applies the precedence of flags, variables and files that docs/reference/cli/contexts.md describes.
func choose(env *cmdutil.Env) (s selection, err error) {
	parent := parentContext(env)
	s.urls = env.Backends
	// The parent sets both variables for other programs. They count as the user's only if they have changed since.
	if variable := env.Getenv(URLVariable); len(s.urls) == 0 && variable != "" && !isExportOf(parent, variable) {
		s.urls = []string{variable}
	}
	names, origin, config := env.Contexts, "", contexts.Open(env)
	switch variable := env.Getenv(ContextVariable); {
	case len(names) > 0:
	case len(s.urls) > 0:
		if len(env.Backends) == 0 && variable != "" && variable != parent.Name {
			return s, checkVariables(config, s.urls[0], variable)
		}
		return s, nil
	case variable != "":
		names, origin = []string{variable}, ContextVariable
	case parent.Name != "":
		names = []string{parent.Name}
	case parent.Backend != "":
		s.urls = []string{parent.Backend}
		return s, nil
	default:
		if config.Skipped != nil {
			s.warning = fmt.Sprintf("ignoring your contexts: %v", config.Skipped)
		}
		name, file, err := config.Current()
		if name == "" {
			return s, err
		}
		names, origin = []string{name}, "the current context in "+file
	}
	for _, name := range names {
		c := parent
		if name == "" || name != parent.Name {
			if c, err = config.Get(name, origin); err != nil {
				return s, err
			}
		}
		if !slices.Contains(s.contexts, c) {
			s.contexts = append(s.contexts, c)
		}
	}
	return s, s.checkConflict(env)
}

// parentContext returns the context of the enclosing lockctl, or the zero Context if there is none.
func parentContext(env *cmdutil.Env) (c contexts.Context) {
	if json.Unmarshal([]byte(env.Getenv(parentVariable)), &c) != nil {
		return contexts.Context{}
	}
	return c
}

// isExportOf reports whether backendURL is what a lockctl that uses c sets in URLVariable.
func isExportOf(c contexts.Context, backendURL string) bool {
	withFile := c.URL()
	c.PasswordFile = ""
	return c.Backend != "" && (backendURL == withFile || backendURL == c.URL())
}

// checkVariables is like checkConflict, for the context that ContextVariable names.
func checkVariables(config *contexts.Config, backendURL, name string) error {
	if c, err := config.Get(name, ""); err == nil && sameBackend(backendURL, c) {
		return nil
	}
	return cmdutil.UsageErrorf("%s and %s select different backends; unset one of them", ContextVariable, URLVariable)
}

// checkConflict refuses --context together with the URL of another backend. Either choice could be the wrong one.
func (s selection) checkConflict(env *cmdutil.Env) error {
	switch {
	case len(s.urls) == 0, len(s.urls) == 1 && len(s.contexts) == 1 && sameBackend(s.urls[0], s.contexts[0]):
		return nil
	case len(env.Backends) > 0:
		return cmdutil.UsageErrorf("--context and --backend select different backends; specify only one of these flags")
	}
	return cmdutil.UsageErrorf("--context %s and %s select different backends; unset %[2]s to use the context",
		strings.Join(env.Contexts, ", "), URLVariable)
}

// sameBackend reports whether a URL, which may have an alias, certainly has the same locks as a context. Parameters such
// as table and prefix select other locks, so only those for credentials and timing may differ.
func sameBackend(text string, c contexts.Context) bool {
	_, backendURL, _ := cutAlias(text)
	a, errA := Parse(backendURL)
	b, errB := Parse(c.Backend)
	rest := func(b Backend) string {
		_, query, _ := strings.Cut(b.url, "?")
		values, _ := url.ParseQuery(query) // the driver reports errors
		for _, name := range []string{"ttl", "poll", "password", "password-file", "cacert", "cert", "key", "keytab", "ccache"} {
			values.Del(name)
		}
		return b.user() + "?" + values.Encode() // PostgreSQL's default schema and database depend on the user
	}
	return errA == nil && errB == nil && a.SameAs(b) && rest(a) == rest(b)
}

// contextURL returns the URL to connect to. LOCKCTL_PASSWORD takes precedence over the context's password file.
func contextURL(env *cmdutil.Env, c contexts.Context) string {
	if env.Getenv("LOCKCTL_PASSWORD") != "" {
		c.PasswordFile = ""
	}
	return c.URL()
}

// Configured reports whether the user selected a backend or a context. If that selection is invalid, [All] reports it.
func Configured(env *cmdutil.Env) bool {
	s, err := choose(env)
	return err != nil || len(s.urls)+len(s.contexts) > 0
}

// ActiveContext returns the context that commands use. It returns the zero Context if they use none, or several.
func ActiveContext(env *cmdutil.Env) (contexts.Context, error) {
	s, err := choose(env)
	if err != nil || len(s.contexts) != 1 {
		return contexts.Context{}, err
	}
	return s.contexts[0], nil
}

// One returns the backend for a command that accepts only one.
func One(env *cmdutil.Env) (Backend, error) {
	all, err := All(env)
	if err != nil {
		return Backend{}, err
	}
	if len(all) > 1 {
		flag := "--backend"
		if len(env.Contexts) > 0 {
			flag = "--context"
		}
		return Backend{}, cmdutil.UsageErrorf("%s was specified %d times; only console, problems, doctor and backends accept more than one", flag, len(all))
	}
	return all[0], nil
}

// All returns the backends that the flags, the environment or the current context select, or else the default backend.
func All(env *cmdutil.Env) ([]Backend, error) {
	s, err := choose(env)
	if err != nil {
		return nil, err
	}
	if s.warning != "" {
		env.Logf("warning: %s", s.warning)
	}
	if len(s.urls) > 0 || len(s.contexts) == 0 {
		return s.parseURLs(env)
	}
	var all []Backend
	for _, c := range s.contexts {
		parsed, err := ParseList(env, []string{c.Name + "=" + contextURL(env, c)}, false, "", "")
		if err != nil {
			return nil, fmt.Errorf("context %q in %s: %w", c.Name, c.File, err)
		}
		b := parsed[0]
		b.Context = c.Name
		b.exports = []string{exportContext(c), ContextVariable + "=" + c.Name, URLVariable + "=" + contextURL(env, c)}
		all = append(all, b)
	}
	return distinguish(all), nil
}

// parseURLs returns the backends of a selection that has URLs, or is empty.
func (s selection) parseURLs(env *cmdutil.Env) ([]Backend, error) {
	urls, isDefault := s.urls, len(s.urls) == 0
	if isDefault {
		urls = []string{DefaultURL}
	}
	all, err := ParseList(env, urls, len(env.Backends) > 0, "--backend", URLVariable)
	if err != nil {
		if c, notFound := contexts.Open(env).Get(urls[0], ""); notFound == nil {
			return nil, cmdutil.UsageErrorf("%q is a context, not a backend URL; use --context or %s", c.Name, ContextVariable)
		}
		return nil, err
	}
	for i := range all {
		b := &all[i]
		b.isDefault, b.exports = isDefault, exportURL(b.url, len(env.Backends) > 0)
		if len(s.contexts) > 0 {
			b.Context = s.contexts[0].Name
		}
	}
	return distinguish(all), nil
}

// exportURL returns the variables that pass a URL on to a nested lockctl, which may run in another directory.
func exportURL(backendURL string, fromFlag bool) []string {
	c := contexts.Context{Backend: backendURL}
	if dir, err := os.Getwd(); err == nil {
		c.ResolvePaths(dir, "")
	}
	switch {
	case fromFlag:
		return []string{exportContext(c), ContextVariable + "=", URLVariable + "=" + c.Backend}
	case c.Backend != backendURL:
		return []string{URLVariable + "=" + c.Backend}
	}
	return nil
}

func exportContext(c contexts.Context) string {
	data, _ := json.Marshal(c) // it has only strings
	return parentVariable + "=" + string(data)
}

// Exports returns the environment variables, as "name=value", that pass the backend on to a nested lockctl.
func (b Backend) Exports() []string { return b.exports }

// announce names the context that a destructive command is about to act on. If LOCKCTL_BACKEND overrides the current
// context, it names the backend instead, because the user may have forgotten the variable.
func (b Backend) announce(env *cmdutil.Env) {
	if b.Context != "" {
		env.Logf("using context %q (%s)", b.Context, b.Name())
		return
	}
	if len(env.Backends) > 0 || env.Getenv(URLVariable) == "" {
		return
	}
	current, _, _ := contexts.Open(env).Current() // the command does not depend on the files
	if name := cmp.Or(env.Getenv(ContextVariable), current); contexts.CheckName(name) == nil {
		env.Logf("using %s (%s), which takes precedence over context %q", URLVariable, b.Name(), name)
	}
}

// ReadsStdin reports whether the selected backend reads a credential from standard input.
func ReadsStdin(env *cmdutil.Env) bool {
	s, _ := choose(env) // All reports errors
	urls := slices.Clone(s.urls)
	for _, c := range s.contexts {
		urls = append(urls, contextURL(env, c))
	}
	return slices.ContainsFunc(urls, func(backendURL string) bool {
		_, query, _ := strings.Cut(backendURL, "?")
		values, _ := url.ParseQuery(query) // the driver reports errors
		for _, files := range values {
			if slices.Contains(files, "/dev/stdin") || slices.Contains(files, "/dev/fd/0") {
				return true
			}
		}
		return false
	})
}
