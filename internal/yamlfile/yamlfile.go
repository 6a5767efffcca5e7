// Package yamlfile parses YAML configuration files, and reports mistakes in plain language with line numbers.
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
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/internal/input/parse"
)

// MaxSize is the size limit of a file, in bytes.
const MaxSize = 1 << 20

// A Reader parses one file. Its errors are of type *Error.
type Reader struct {
	File     string
	Warnings []string // likely mistakes that are valid nonetheless, each with its line
}

// Read parses data as a mapping of known fields. An empty file is valid.
func (r *Reader) Read(data []byte, known Fields) error {
	data = bytes.TrimPrefix(data, []byte("\uFEFF"))
	if len(data) > MaxSize {
		return &Error{File: r.File, Problem: "the file is larger than 1 MiB"}
	}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var document, extra yaml.Node
	err := decoder.Decode(&document)
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err == nil {
		if err = decoder.Decode(&extra); err == nil {
			return r.Errorf(&extra, `only one YAML document is allowed; remove the "---" line`)
		}
	}
	if !errors.Is(err, io.EOF) {
		return syntaxError(r.File, data, err)
	}
	if _, err := r.expandedSize(&document, map[*yaml.Node]int{}); err != nil {
		return err
	}
	return r.Fields(document.Content[0], known)
}

// Fields maps each valid key of a mapping to the function that parses its value.
type Fields map[string]func(*yaml.Node) error

// Errorf returns an error at a node's line.
func (r *Reader) Errorf(at *yaml.Node, format string, args ...any) error {
	return &Error{r.File, at.Line, fmt.Sprintf(format, args...)}
}

// Warnf adds a warning at a node's line.
func (r *Reader) Warnf(at *yaml.Node, format string, args ...any) {
	if text := r.Errorf(at, format, args...).Error(); !slices.Contains(r.Warnings, text) { // aliases repeat a node
		r.Warnings = append(r.Warnings, text)
	}
}

// MissingBracketsHint returns a hint if the node looks like a list without brackets, or "".
func MissingBracketsHint(node *yaml.Node) string {
	if !hasBareComma(node) {
		return ""
	}
	return fmt.Sprintf("%q is read as one item: write [%s] for a list", node.Value, node.Value)
}

func hasBareComma(node *yaml.Node) bool {
	return node.Kind == yaml.ScalarNode && node.Style == 0 && strings.Contains(node.Value, ",")
}

// Fields parses a mapping, and rejects keys that are not in known.
func (r *Reader) Fields(node *yaml.Node, known Fields) error {
	return r.Each(node, func(key, value *yaml.Node) error {
		read := known[key.Value]
		if read == nil {
			return r.Errorf(key, "unknown field %q; valid fields: %s", key.Value, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
		return r.WrapField(key.Value, read(ResolveAlias(value)))
	})
}

// WrapField prefixes err's message with the field's name, unless err reports an unknown field.
func (r *Reader) WrapField(field string, err error) error {
	if e := (*Error)(nil); errors.As(err, &e) && !strings.HasPrefix(e.Problem, "unknown field") {
		return &Error{e.File, e.Line, field + ": " + e.Problem}
	}
	return err
}

// Each calls visit for each key and value of a mapping, in order. It treats null as an empty mapping.
func (r *Reader) Each(node *yaml.Node, visit func(key, value *yaml.Node) error) error {
	node = ResolveAlias(node)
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
		if err := visit(key, node.Content[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// IsBlank reports whether a field has no value, which is what remains after the last item of a list is removed.
func IsBlank(node *yaml.Node) bool { return node.Tag == "!!null" && node.Value == "" }

// List calls visit for each item; null is an empty list. each describes an item in errors, such as "each rule".
func (r *Reader) List(node *yaml.Node, each string, visit func(*yaml.Node) error) error {
	if node.Tag == "!!null" {
		return nil
	}
	if node.Kind != yaml.SequenceNode {
		return r.Errorf(node, `expected a list; start %s with "- "`, each)
	}
	for _, item := range node.Content {
		if err := visit(ResolveAlias(item)); err != nil {
			return err
		}
	}
	return nil
}

// ResolveAlias returns the target of an alias, or node itself if it is not an alias.
func ResolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// Choice parses a string that must be one of choices.
func (r *Reader) Choice(node *yaml.Node, dst *string, choices []string) error {
	if node.Kind != yaml.ScalarNode || !slices.Contains(choices, node.Value) {
		return r.Errorf(node, "%q is not one of %s", node.Value, strings.Join(choices, ", "))
	}
	*dst = node.Value
	return nil
}

// ParseString parses a non-empty string.
func (r *Reader) ParseString(node *yaml.Node, dst *string) error {
	if node.Kind != yaml.ScalarNode || node.Value == "" {
		return r.Errorf(node, "expected a non-empty string")
	}
	*dst = node.Value
	return nil
}

// Path parses a file path. A relative path is resolved against the directory of r.File.
func (r *Reader) Path(node *yaml.Node, dst *string) error {
	if err := r.ParseString(node, dst); err != nil || filepath.IsAbs(*dst) {
		return err
	}
	if strings.Contains(*dst, "://") { // a URL may contain a secret, which a later error would print
		return r.Errorf(node, "expected a file path, not a URL")
	}
	*dst = filepath.Join(filepath.Dir(r.File), *dst)
	return nil
}

// ParseList parses a string or a list of strings, and splits unquoted strings at commas and line breaks. It warns if an
// unquoted item contains a space, which is usually a missing comma.
func (r *Reader) ParseList(node *yaml.Node, dst *[]string) error {
	*dst = nil
	return r.eachString(node, func(n *yaml.Node, text string) error {
		if n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
			*dst = append(*dst, text)
			return nil
		}
		items, err := parse.List(strings.ReplaceAll(text, "\n", ","))
		if err != nil {
			return r.Errorf(n, "%v", err)
		}
		for _, item := range items {
			if strings.ContainsFunc(item, unicode.IsSpace) {
				r.Warnf(n, "%q is read as one item: separate items with commas, or quote it if the space is part of the name", item)
			}
		}
		*dst = append(*dst, items...)
		return nil
	})
}

// ParseStrings parses a string or a list of strings. Unlike ParseList, it only warns about a comma in an unquoted
// string, because splitting a name such as cn=ops,dc=example could grant access to the wrong group.
func (r *Reader) ParseStrings(node *yaml.Node, dst *[]string) error {
	*dst = nil
	return r.eachString(node, func(n *yaml.Node, text string) error {
		if strings.Contains(text, "\n") {
			r.Warnf(n, `%q is read as one item, with its line breaks: remove the "|" or ">", and start each item with "- "`, text)
		} else if hint := MissingBracketsHint(node); hint != "" {
			r.Warnf(n, "%s, or quote it if the comma is part of the name", hint)
		} else if hasBareComma(n) {
			r.Warnf(n, "%q is read as one item: put each item on its own line, or quote it if the comma is part of the name", text)
		}
		*dst = append(*dst, text)
		return nil
	})
}

// eachString calls visit for a non-empty string, or for each one in a list.
func (r *Reader) eachString(node *yaml.Node, visit func(n *yaml.Node, text string) error) error {
	all := []*yaml.Node{node}
	if node.Kind == yaml.SequenceNode {
		all = node.Content
	}
	for _, n := range all {
		text := ""
		if err := r.ParseString(ResolveAlias(n), &text); err != nil {
			return err
		}
		if err := visit(ResolveAlias(n), text); err != nil {
			return err
		}
	}
	return nil
}
