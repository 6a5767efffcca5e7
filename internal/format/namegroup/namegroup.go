// Package namegroup bounds the cardinality of metric labels. It maps object names to a limited number of groups, and
// custom kinds to built-in kinds.
package namegroup

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// Other is the label of all groups beyond the limit.
	Other = "other"
	// Top is the group of names that start with a slash or contain none.
	Top = "/"

	defaultMax = 100
)

// Groups maps names to labels. The first Max distinct groups permanently get their own label, and later groups share
// the label Other. The zero value is ready to use. Groups is safe for concurrent use once its fields are set.
type Groups struct {
	// By returns the group of a name. Defaults to FirstElement.
	By func(name string) string
	// Max is the maximum number of groups, excluding Other. Defaults to 100.
	Max int

	labels atomic.Pointer[map[string]string] // group to label; copy-on-write
	mu     sync.Mutex                        // serializes updates of labels
}

// FirstElement returns name up to and including its first slash, such as "jobs/" for "jobs/daily", or Top if it has none.
func FirstElement(name string) string {
	if i := strings.IndexByte(name, '/'); i >= 0 {
		return name[:i+1]
	}
	return Top
}

// Label returns the label of name's group. The label is valid UTF-8.
func (g *Groups) Label(name string) string {
	by := g.By
	if by == nil {
		by = FirstElement
	}
	group := by(name)
	if labels := g.labels.Load(); labels != nil {
		if label, ok := (*labels)[group]; ok {
			return label
		}
		if len(*labels) >= g.max() {
			return Other
		}
	}
	return g.add(group)
}

func (g *Groups) max() int {
	if g.Max <= 0 {
		return defaultMax
	}
	return g.Max
}

func (g *Groups) add(group string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	labels := map[string]string{}
	if old := g.labels.Load(); old != nil {
		if label, ok := (*old)[group]; ok {
			return label
		}
		if len(*old) >= g.max() {
			return Other
		}
		labels = maps.Clone(*old)
	}
	group = strings.Clone(group) // don't retain the rest of the name
	label := strings.ToValidUTF8(group, "\uFFFD")
	labels[group] = label
	g.labels.Store(&labels)
	return label
}
