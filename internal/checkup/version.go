package checkup

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// A badRange is a range of versions that should not hold locks.
type badRange struct {
	from, below string
	problem     string // continues a sentence whose subject is the version
	upgrade     string
}

const (
	unsupported        = "is older than lockctl supports"
	skipsAuthorization = "does not check the permissions of nested transactions, so any user can change any lock with another client"
	fixedEtcd          = "3.4.42, 3.5.28, 3.6.9 or a later release of the same series"
)

// badVersions lists the ranges by product. The sources for etcd are:
//
//   - Its production recommendation: https://github.com/etcd-io/etcd/blob/main/CHANGELOG/README.md
//   - For 3.4: https://github.com/kubernetes/website/pull/40816
//   - For 3.5.3 to 3.5.5: https://github.com/kubernetes/kubernetes/pull/114093
//
// The store pages in docs/reference explain the other ranges.
var badVersions = map[string][]badRange{
	"etcd": {
		{"0", "3.4", unsupported, fixedEtcd},
		{"3.4", "3.4.22", "is older than etcd recommends for production, because of bugs that make the members' data inconsistent", fixedEtcd},
		{"3.4.22", "3.4.42", skipsAuthorization, fixedEtcd},
		{"3.5", "3.5.3", "can lose committed transactions on a member that is killed under load", fixedEtcd},
		{"3.5.3", "3.5.6", "can make the members' data inconsistent if it crashes during defragmentation", fixedEtcd},
		{"3.5.6", "3.5.28", skipsAuthorization, fixedEtcd},
		{"3.6", "3.6.9", skipsAuthorization, fixedEtcd},
	},
	"ZooKeeper": {
		{"0", "3.8", unsupported, "3.9.4 or later"},
		{"3.8", "3.8.1", "can lose acknowledged transactions when connections between servers are reset or a server is paused", "3.9.4 or later"},
		{"3.8.1", "3.9.4", "is older than the recommended version, which fixes bugs that can lose acknowledged transactions", "3.9.4 or later"},
	},
	"PgBouncer":  {{"1.18", "1.20", "can crash on a cancel request, which a client sends when a statement times out", "1.20 or later"}},
	"PostgreSQL": {{"0", "12", unsupported, "12 or later"}},
	"MySQL":      {{"0", "8", unsupported, "8.0 or later"}},
	"MariaDB":    {{"0", "10.11", unsupported, "10.11 or later"}},
	"Redis":      {{"0", "6.2", unsupported, "6.2 or later"}},
	"Valkey":     {{"0", "9", unsupported, "9.0 or later"}},
	"Kubernetes": {{"0", "1.24", unsupported, "1.24 or later"}},
}

var versionPattern = lazyregexp.New(`^v?((\d{1,6})(?:\.(\d{1,6}))?(?:\.(\d{1,6}))?)`)

// parseVersion returns the major, minor and patch numbers at the start of text, and their text. Missing numbers are 0.
func parseVersion(text string) (numbers []int, number string) {
	match := versionPattern().FindStringSubmatch(text)
	if match == nil {
		return nil, ""
	}
	for _, part := range match[2:] {
		n, _ := strconv.Atoi(part) // digits, or empty
		numbers = append(numbers, n)
	}
	return numbers, match[1]
}

// Older reports whether version precedes other. A malformed version precedes all others.
func Older(version, other string) bool {
	a, _ := parseVersion(version)
	b, _ := parseVersion(other)
	return slices.Compare(a, b) < 0
}

// CheckVersion checks the version that a server reports. product is a key of badVersions.
func (s Scope) CheckVersion(id ID, product, version string) {
	_, number := parseVersion(version)
	if number == "" {
		s.Unknown(id, fmt.Errorf("%s reports the version %.60q", product, version), "check the server's version yourself")
		return
	}
	for _, bad := range badVersions[product] {
		if !Older(number, bad.from) && Older(number, bad.below) {
			s.Add(id, Warning, "upgrade to "+product+" "+bad.upgrade, "%s %s %s", product, number, bad.problem)
			return
		}
	}
	s.OK(id, "%s %s", product, number)
}
