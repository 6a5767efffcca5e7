package access

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A backendRef is a backend name in a rule, with its position in the file.
type backendRef struct{ name, position string }

// Warnings returns likely mistakes in a file that [Read] accepted, each with a line number and a suggested fix. The
// backends argument lists the names of the console's backends. A Policy that was not read from a file has no warnings.
func (p *Policy) Warnings(backends []string) []string {
	all := slices.Clone(p.warnings)
	quoted := make([]string, len(backends))
	for i, name := range backends {
		quoted[i] = strconv.Quote(name)
	}
	for _, c := range p.backendRefs {
		if !slices.Contains(backends, c.name) {
			all = append(all, fmt.Sprintf("%s: clusters: no backend is named %q: use one of %s", c.position, c.name, strings.Join(quoted, ", ")))
		}
	}
	return all
}

// A tokenUse identifies the first token entry with a given secret.
type tokenUse struct {
	name string
	line int
}

// checkUnique warns if an earlier token has the same secret.
func (r *reader) checkUnique(item *yaml.Node, t Token) {
	sum := [sha256.Size]byte(t.hash())
	if first, ok := r.secrets[sum]; ok {
		r.Warnf(item, "token %q has the same secret as token %q on line %d, so only that entry applies, and removing one of them "+
			"does not revoke the secret: give each token its own secret", t.Name, first.name, first.line)
		return
	}
	r.secrets[sum] = tokenUse{t.Name, item.Line}
}
