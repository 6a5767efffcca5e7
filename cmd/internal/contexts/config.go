package contexts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

const (
	// SystemFile defines contexts for all users of a machine.
	SystemFile = "/etc/lockctl/contexts.yaml"
	// FileVariable is the environment variable that names a file to use instead of the user's and the system's.
	FileVariable = "LOCKCTL_CONFIG"
)

// UserFile returns the absolute path of the file that "lockctl context" changes by default, or "" if the environment
// specifies no directory for it.
func UserFile(env *cmdutil.Env) string {
	if file := env.Getenv(FileVariable); file != "" {
		if abs, err := filepath.Abs(file); err == nil {
			return abs
		}
		return file
	}
	for _, dir := range []string{env.Getenv("XDG_CONFIG_HOME"), filepath.Join(env.Getenv("HOME"), ".config")} {
		if filepath.IsAbs(dir) {
			return filepath.Join(dir, "lockctl", "contexts.yaml")
		}
	}
	return ""
}

// A Config is the set of contexts files, in order of precedence. It reads each file once, and only when it is needed.
// It is not safe for concurrent use.
type Config struct {
	// Skipped is the error for a user's file that was left out because its directory is inaccessible, as when HOME is
	// that of another user. Whether the file exists is then unknown.
	Skipped error

	env   *cmdutil.Env
	paths []string
	files map[string]*File
}

// Open returns the contexts of the user and the system.
func Open(env *cmdutil.Env) *Config {
	c := &Config{env: env, paths: []string{UserFile(env)}, files: map[string]*File{}}
	if env.Getenv(FileVariable) != "" {
		return c
	}
	if _, err := os.Stat(c.paths[0]); errors.Is(err, fs.ErrPermission) {
		c.paths, c.Skipped = nil, err
	}
	c.paths = slices.DeleteFunc(append(c.paths, env.SystemContexts), func(path string) bool { return path == "" })
	return c
}

// find returns the first file that matches, or nil.
func (c *Config) find(matches func(*File) bool) (*File, error) {
	for _, path := range c.paths {
		if c.files[path] == nil {
			f, err := Read(c.env, path)
			if err != nil {
				return nil, err
			}
			c.files[path] = f
		}
		if matches(c.files[path]) {
			return c.files[path], nil
		}
	}
	return nil, nil
}

// Current returns the name of the current context and the file that sets it. Both are "" if there is none.
func (c *Config) Current() (name, path string, err error) {
	if path := c.env.Getenv(FileVariable); path != "" { // a typo must not select the default backend
		if _, err := os.Stat(path); err != nil {
			return "", "", cmdutil.UsageErrorf("cannot read the contexts in %s: %w", FileVariable, err)
		}
	}
	f, err := c.find(func(f *File) bool { return f.Current != "" })
	if f == nil {
		return "", "", err
	}
	return f.Current, f.Path, nil
}

// Get returns the named context. If there is none, the error lists the alternatives. origin, unless it is "", states
// where the name came from.
func (c *Config) Get(name, origin string) (Context, error) {
	if origin != "" {
		origin += ": "
	}
	if err := CheckName(name); err != nil {
		return Context{}, cmdutil.UsageErrorf("%s%w", origin, err)
	}
	f, err := c.find(func(f *File) bool { return f.Lookup(name) != nil })
	switch {
	case err != nil:
		return Context{}, err
	case f != nil:
		return *f.Lookup(name), nil
	}
	all, _ := c.All() // find has read every file
	if len(all) == 0 {
		return Context{}, cmdutil.UsageErrorf("%scontext %q does not exist; create it with: lockctl context add %[2]s URL", origin, name)
	}
	var names []string
	for _, other := range all {
		names = append(names, other.Name)
	}
	advice := "the contexts are: " + strings.Join(names, ", ")
	if len(names) > maxListed {
		advice = `see "lockctl context ls"`
	}
	return Context{}, cmdutil.UsageErrorf("%scontext %q does not exist; %s", origin, name, advice)
}

// maxListed is the largest number of contexts that an error names.
const maxListed = 10

// All returns the contexts sorted by name. A context of the user hides one of the system with the same name.
func (c *Config) All() (all []Context, err error) {
	_, err = c.find(func(f *File) bool {
		all = append(all, f.Contexts...)
		return false
	})
	slices.SortStableFunc(all, func(a, b Context) int { return strings.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, func(a, b Context) bool { return a.Name == b.Name }), err
}
