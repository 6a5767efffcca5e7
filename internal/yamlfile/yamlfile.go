// Package yamlfile reads files of settings in YAML that people write, and says in their words what is wrong, and where.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const maxFile = 1 << 20

// A Reader reads a file. Its errors are *Error.
type Reader struct {
	File     string
	Warnings []string // likely mistakes that are valid nonetheless, each with its line
}

// Read reads what the file has, which are some of the fields. An empty file has none.
func (r *Reader) Read(data []byte, known Fields) error {
	data = bytes.TrimPrefix(data, []byte("\uFEFF"))
	if len(data) > maxFile {
		return &Error{File: r.File, Problem: "the file is larger than 1 MiB"}
	}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document, more yaml.Node
	err := decoder.Decode(&document)
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err == nil {
		if err = decoder.Decode(&more); err == nil {
			return r.Errorf(&more, `only one YAML document is allowed; remove the "---" line`)
		}
	}
	if !errors.Is(err, io.EOF) {
		return syntaxError(r.File, data, err)
	}
	return r.Fields(document.Content[0], known)
}

// Fields are what a mapping can have, each with what reads it.
type Fields map[string]func(*yaml.Node) error

// Errorf is an error at a node's line.
func (r *Reader) Errorf(at *yaml.Node, format string, args ...any) error {
	return &Error{r.File, at.Line, fmt.Sprintf(format, args...)}
}

// Warnf adds a warning at a node's line.
func (r *Reader) Warnf(at *yaml.Node, format string, args ...any) {
	if text := r.Errorf(at, format, args...).Error(); !slices.Contains(r.Warnings, text) { // aliases repeat a node
		r.Warnings = append(r.Warnings, text)
	}
}

// Unbracketed returns a hint if the node looks like a list without brackets, or "".
func Unbracketed(node *yaml.Node) string {
	if !hasBareComma(node) {
		return ""
	}
	return fmt.Sprintf("%q is read as one item: write [%s] for a list", node.Value, node.Value)
}

func hasBareComma(node *yaml.Node) bool {
	return node.Kind == yaml.ScalarNode && node.Style == 0 && strings.Contains(node.Value, ",")
}

// Fields reads a mapping that can have some fields.
func (r *Reader) Fields(node *yaml.Node, known Fields) error {
	return r.Each(node, func(key, value *yaml.Node) error {
		read := known[key.Value]
		if read == nil {
			return r.Errorf(key, "unknown field %q; valid fields: %s", key.Value, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		return r.About(key.Value, read(Resolved(value)))
	})
}

// About names the field that an error is about.
func (r *Reader) About(field string, err error) error {
	if e := (*Error)(nil); errors.As(err, &e) && !strings.HasPrefix(e.Problem, "unknown field") {
		return &Error{e.File, e.Line, field + ": " + e.Problem}
	}
	return err
}

// Each goes through the pairs of a mapping, in order. What is left empty has none.
func (r *Reader) Each(node *yaml.Node, do func(key, value *yaml.Node) error) error {
	node = Resolved(node)
	if node.Tag == "!!null" {
		return nil
	}
	if node.Kind != yaml.MappingNode {
		return r.Errorf(node, `expected a mapping of "name: value" lines`)
	}
	seen := map[string]bool{}
	for i := 0; i < len(node.Content); i += 2 {
		key := node.Content[i]
		if seen[key.Value] {
			return r.Errorf(key, "duplicate key %q", key.Value)
		}
		seen[key.Value] = true
		if err := do(key, node.Content[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// Blank reports whether a field has no value, which is what remains after the last item of a list is removed.
func Blank(node *yaml.Node) bool { return node.Tag == "!!null" && node.Value == "" }

// List reads a list; a field without a value is an empty list. Errors use each to refer to an item: "each rule".
func (r *Reader) List(node *yaml.Node, each string, do func(*yaml.Node) error) error {
	if node.Tag == "!!null" {
		return nil
	}
	if node.Kind != yaml.SequenceNode {
		return r.Errorf(node, `expected a list; start %s with "- "`, each)
	}
	for _, item := range node.Content {
		if err := do(Resolved(item)); err != nil {
			return err
		}
	}
	return nil
}

// Resolved is what an alias stands for.
func Resolved(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// Choice reads one of some words.
func (r *Reader) Choice(node *yaml.Node, to *string, of []string) error {
	if node.Kind != yaml.ScalarNode || !slices.Contains(of, node.Value) {
		return r.Errorf(node, "%q is not one of %s", node.Value, strings.Join(of, ", "))
	}
	*to = node.Value
	return nil
}

// Text reads a text that is not empty.
func (r *Reader) Text(node *yaml.Node, to *string) error {
	if node.Kind != yaml.ScalarNode || node.Value == "" {
		return r.Errorf(node, "expected a non-empty string")
	}
	*to = node.Value
	return nil
}

// Path reads the name of a file, which is looked for beside this one.
func (r *Reader) Path(node *yaml.Node, to *string) error {
	if err := r.Text(node, to); err != nil || filepath.IsAbs(*to) {
		return err
	}
	if strings.Contains(*to, "://") { // it can be a secret: no later error may have it
		return r.Errorf(node, "expected a file path, not a URL")
	}
	*to = filepath.Join(filepath.Dir(r.File), *to)
	return nil
}

// Texts reads one text or a list. It warns of a comma in an unquoted text.
func (r *Reader) Texts(node *yaml.Node, to *[]string) error {
	all := []*yaml.Node{node}
	if node.Kind == yaml.SequenceNode {
		all = node.Content
	}
	*to = nil
	for _, n := range all {
		text := ""
		if err := r.Text(Resolved(n), &text); err != nil {
			return err
		}
		if hint := Unbracketed(node); hint != "" {
			r.Warnf(n, "%s, or quote it if the comma is part of the name", hint)
		} else if hasBareComma(Resolved(n)) {
			r.Warnf(n, "%q is read as one item: put each item on its own line, or quote it if the comma is part of the name", text)
		}
		*to = append(*to, text)
	}
	return nil
}
