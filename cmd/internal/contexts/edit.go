package contexts

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// An Editor changes a contexts file. It edits the syntax tree, so that comments and the order of entries survive.
type Editor struct {
	*File // the content before the changes

	root *yaml.Node
}

// Edit calls change, and replaces the file atomically unless change returns an error. It creates the file if necessary,
// readable by all users if public is set. Concurrent edits are serialized. change may be called twice.
func Edit(ctx context.Context, env *cmdutil.Env, path string, public bool, change func(*Editor) error) error {
	return rewrite(ctx, path, public, func(old []byte) ([]byte, error) {
		f, err := parse(env, path, old)
		if err != nil {
			return nil, err
		}
		var document yaml.Node
		if err := yaml.Unmarshal(toLF(old), &document); err != nil {
			return nil, err
		}
		var out bytes.Buffer
		if len(document.Content) == 0 { // the parser drops the comments of a file that has nothing else
			if text := bytes.TrimSpace(toLF(old)); len(text) > 0 {
				out.WriteString(string(text) + "\n")
			}
			document = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{}}}
		}
		if err := change(&Editor{f, asMapping(document.Content[0])}); err != nil {
			return nil, err
		}
		encoder := yaml.NewEncoder(&out)
		encoder.SetIndent(2)
		if err := errors.Join(encoder.Encode(&document), encoder.Close()); err != nil {
			return nil, err
		}
		if _, err := parse(env, path, out.Bytes()); err != nil { // for example, another context is an alias of a removed one
			return nil, cmdutil.UsageErrorf("the change would make %s invalid, perhaps because it uses YAML anchors; edit the file instead", path)
		}
		if bytes.Contains(old, []byte("\r\n")) {
			return bytes.ReplaceAll(out.Bytes(), []byte("\n"), []byte("\r\n")), nil
		}
		return out.Bytes(), nil
	})
}

// SetCurrent sets the current context, or clears it if name is "".
func (e *Editor) SetCurrent(name string) {
	if indexOf(e.root, "current") < 0 && name == "" {
		return
	}
	setString(child(e.root, "current"), name) // removing the key would remove its comments
}

// Put adds a context, or replaces the settings of the context with the same name.
func (e *Editor) Put(c Context) {
	all := asMapping(child(e.root, "contexts"))
	node := asMapping(child(all, c.Name))
	for _, s := range c.Settings() {
		if *s.Value == "" {
			remove(node, s.Key)
		} else {
			setString(child(node, s.Key), *s.Value)
		}
	}
}

// Remove removes a context with its comments.
func (e *Editor) Remove(name string) { remove(asMapping(child(e.root, "contexts")), name) }

// indexOf returns the index of a key in a mapping's content, or -1.
func indexOf(mapping *yaml.Node, key string) int {
	for i := 0; i < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return i
		}
	}
	return -1
}

// child returns the value of a key, which it adds if necessary.
func child(mapping *yaml.Node, key string) *yaml.Node {
	if i := indexOf(mapping, key); i >= 0 {
		return mapping.Content[i+1]
	}
	value := &yaml.Node{}
	mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: key}, value)
	return value
}

func remove(mapping *yaml.Node, key string) {
	if i := indexOf(mapping, key); i >= 0 {
		mapping.Content = slices.Delete(mapping.Content, i, i+2)
	}
}

// setString changes a node's value and keeps its comments. It drops any anchor, so that aliases cannot change with it.
func setString(node *yaml.Node, value string) {
	if node.Kind != yaml.ScalarNode || node.Value != value {
		node.Kind, node.Tag, node.Value, node.Style, node.Anchor, node.Alias = yaml.ScalarNode, "!!str", value, 0, "", nil
	}
}

// asMapping prepares a null, an alias or a mapping for changes. It drops any anchor, as setString does.
func asMapping(node *yaml.Node) *yaml.Node {
	if node.Kind != yaml.MappingNode || len(node.Content) == 0 {
		node.Kind, node.Tag, node.Value, node.Style, node.Alias = yaml.MappingNode, "!!map", "", 0, nil
	}
	node.Anchor = ""
	return node
}
