package contexts

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/yamlfile"
)

// A File is the content of a contexts file.
type File struct {
	Path     string
	Current  string // the name of the context to use by default, or ""
	Contexts []Context
}

// Lookup returns the named context, or nil.
func (f *File) Lookup(name string) *Context {
	if i := slices.IndexFunc(f.Contexts, func(c Context) bool { return c.Name == name }); i >= 0 {
		return &f.Contexts[i]
	}
	return nil
}

// Read reads a contexts file. A missing file is empty. Any other problem is a usage error.
func Read(env *cmdutil.Env, path string) (*File, error) {
	data, err := readText(path)
	if err != nil {
		return nil, err
	}
	return parse(env, path, data)
}

// readText returns a file's content as UTF-8, or nothing if the file does not exist.
func readText(path string) ([]byte, error) {
	const limit = 4 << 20 // above that of package yamlfile, even in UTF-16
	data, err := limitfile.Read(path, limit)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if errors.Is(err, limitfile.ErrTooLarge) { // err names the limit above, which is not the one to meet
		err = fmt.Errorf("%s: %w (the limit is %d MiB)", path, limitfile.ErrTooLarge, yamlfile.MaxSize>>20)
	}
	if err != nil {
		return nil, cmdutil.UsageErrorf("cannot read the contexts: %w", err)
	}
	return reload.Decode(data), nil
}

// parse parses and validates the content of the file at path, which is absolute.
func parse(env *cmdutil.Env, path string, data []byte) (*File, error) {
	f, r := &File{Path: path}, &yamlfile.Reader{File: path}
	err := r.Read(toLF(data), yamlfile.Fields{
		"current": func(n *yaml.Node) error {
			if yamlfile.IsBlank(n) || n.Kind == yaml.ScalarNode && n.Value == "" {
				return nil
			}
			if err := CheckName(n.Value); err != nil {
				return r.Errorf(n, "%v", err)
			}
			f.Current = n.Value
			return nil
		},
		"contexts": func(n *yaml.Node) error {
			return r.Each(n, func(name, settings *yaml.Node) error {
				c, err := parseContext(r, name, settings)
				c.ResolvePaths(filepath.Dir(path), env.Getenv("HOME"))
				f.Contexts = append(f.Contexts, c)
				return err
			})
		},
	})
	if err != nil {
		return nil, cmdutil.WithCode(cmdutil.ExitUsage, err)
	}
	return f, nil
}

func parseContext(r *yamlfile.Reader, name, settings *yaml.Node) (Context, error) {
	c := Context{Name: name.Value, File: r.File}
	if err := CheckName(c.Name); err != nil {
		return c, r.Errorf(name, "%v", err)
	}
	if yamlfile.ResolveAlias(settings).Kind != yaml.MappingNode {
		return c, r.Errorf(name, `%s: expected the context's settings, such as "backend: URL", on the following lines and indented further`, c.Name)
	}
	fields := yamlfile.Fields{}
	for _, s := range c.Settings() {
		fields[s.Key] = func(n *yaml.Node) error {
			if yamlfile.IsBlank(n) {
				return nil
			}
			if err := r.ParseString(n, s.Value); err != nil {
				return err
			}
			*s.Value = strings.TrimSpace(*s.Value)
			if strings.IndexAny(*s.Value, "“”‘’„") == 0 {
				return r.Errorf(n, "the value has typographic quotes; remove them")
			}
			return nil
		}
	}
	err := r.Each(settings, func(key, _ *yaml.Node) error {
		if key.Value == "password" || key.Value == "token" || key.Value == "console-token" {
			return r.Errorf(key, "a context never stores a %s; put it in a file, and set password-file or console-token-file", key.Value)
		}
		return nil
	})
	if err == nil {
		err = r.Fields(settings, fields)
	}
	if err == nil {
		if problem := c.Check(); problem != nil {
			err = r.Errorf(name, "%v", problem)
		}
	}
	return c, r.WrapField(c.Name, err)
}

// toLF converts Windows line endings, with which the YAML parser misplaces comments.
func toLF(data []byte) []byte { return bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")) }

// fileError is the error for a file that cannot be changed.
func fileError(path string, err error) error {
	if cause := (*fs.PathError)(nil); errors.As(err, &cause) { // its path may be that of the temporary file
		err = cause.Err
	}
	err = fmt.Errorf("cannot write %s: %w", path, err)
	if errors.Is(err, fs.ErrPermission) {
		return cmdutil.WithCode(cmdutil.ExitDenied, err)
	}
	return err
}
