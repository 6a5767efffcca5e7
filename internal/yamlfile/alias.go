package yamlfile

import "go.yaml.in/yaml/v3"

// maxExpandedSize limits what aliases can make of a file. No file without aliases reaches it.
const maxExpandedSize = 4 * MaxSize

// expandedSize returns roughly how many bytes a node would have if its aliases were written out, or an error if that is too
// many. anchors holds the sizes of the anchored nodes before it, so each node is visited once.
func (r *Reader) expandedSize(node *yaml.Node, anchors map[*yaml.Node]int) (int, error) {
	if node.Kind == yaml.AliasNode {
		size, complete := anchors[node.Alias]
		if !complete {
			return 0, r.Errorf(node, "the alias *%s is inside the value that it refers to", node.Value)
		}
		return size, nil
	}
	size := 1 + len(node.Value)
	for _, child := range node.Content {
		n, err := r.expandedSize(child, anchors)
		if err != nil {
			return 0, err
		}
		size += n
		if size > maxExpandedSize {
			return 0, r.Errorf(child, "aliases expand the file to more than %d MiB; use fewer aliases or shorter lists", maxExpandedSize>>20)
		}
	}
	if node.Anchor != "" {
		anchors[node] = size
	}
	return size, nil
}
