// Package access implements authentication and role-based access control (RBAC) for the console.
//
// A [Policy] is a list of rules, usually read from a YAML file. Each rule grants users or groups permissions on a set
// of objects. Users are identified by headers from an authenticating proxy, and programs by API tokens.
package access

import (
	"slices"
	"strings"
)

// A Verb is a permission that a [Rule] can grant.
type Verb string

// The permissions. Any permission on an object implies [See].
const (
	See       Verb = "see"        // see objects and their holders and waiters
	SeeValues Verb = "see-values" // see stored values, metadata, errors of jobs and items, and rate-limit keys
	Ask       Verb = "ask"        // request the release of locks, and acknowledge problems
	Break     Verb = "break"      // break locks
	Requeue   Verb = "requeue"    // requeue dead letters
	Delete    Verb = "delete"     // delete queue items and the stored state of objects
	Configure Verb = "configure"  // pause and resume queues, set limits and values, and set or lift barriers
)

// The permissions for the lock API. A rule must name them, because neither [Verbs] nor "all" includes them.
const (
	Lock Verb = "lock" // acquire, renew and release locks
	Take Verb = "take" // take tokens from rate limiters, including any of their keys
)

// Verbs returns the permissions for viewing and operating objects, which are all except [Lock] and [Take].
func Verbs() []Verb { return []Verb{See, SeeValues, Ask, Break, Requeue, Delete, Configure} }

// A Rule grants permissions on a set of objects to users and groups. Anything that no rule grants is denied.
type Rule struct {
	Groups []string // the groups that the rule applies to, matched exactly
	Users  []string // the users that the rule applies to, matched exactly

	Clusters []string // backend names as shown in the console; empty matches all backends
	// Names lists object names. A name that ends with "/" or "*" is a prefix. An empty list matches all objects.
	Names []string
	May   []Verb // the permissions that the rule grants
}

// A Person is an authenticated user or program.
type Person struct {
	Name   string
	Groups []string
}

func (r Rule) appliesTo(p Person) bool {
	return slices.Contains(r.Users, p.Name) || slices.ContainsFunc(r.Groups, func(group string) bool { return slices.Contains(p.Groups, group) })
}

// allows reports whether the rule grants a permission on the named object or, if isPrefix is true, on all objects whose
// names start with name. An empty cluster means all backends.
func (r Rule) allows(do Verb, cluster, name string, isPrefix bool) bool {
	if !slices.Contains(r.May, do) && (do != See || len(r.May) == 0) {
		return false
	}
	if len(r.Clusters) > 0 && !slices.Contains(r.Clusters, cluster) {
		return false
	}
	return len(r.Names) == 0 || slices.ContainsFunc(r.Names, func(pattern string) bool {
		if prefix, ok := patternPrefix(pattern); ok {
			return strings.HasPrefix(name, prefix)
		}
		return name == pattern && !isPrefix
	})
}

// patternPrefix returns the name prefix that a pattern matches. It returns false if the pattern is an exact name.
func patternPrefix(pattern string) (string, bool) {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return prefix, true
	}
	return pattern, strings.HasSuffix(pattern, "/")
}

// Rights is the set of permissions of one [Person].
type Rights struct{ rules []Rule }

// Rights returns the permissions that the policy grants to who.
func (p *Policy) Rights(who Person) Rights {
	var r Rights
	for _, rule := range p.Rules {
		if rule.appliesTo(who) {
			r.rules = append(r.rules, rule)
		}
	}
	return r
}

// May reports whether r includes a permission on the named object. The cluster is the backend's name.
func (r Rights) May(do Verb, cluster, name string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool { return rule.allows(do, cluster, name, false) })
}

// MayAll reports whether r includes a permission on all objects whose names begin with prefix. An empty cluster means
// all backends.
func (r Rights) MayAll(do Verb, cluster, prefix string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool { return rule.allows(do, cluster, prefix, true) })
}

// MayAny reports whether r includes a permission on at least one name that begins with prefix. The cluster is the
// backend's name.
func (r Rights) MayAny(do Verb, cluster, prefix string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool {
		return rule.allows(do, cluster, prefix, false) || slices.ContainsFunc(rule.Names, func(pattern string) bool {
			name, _ := patternPrefix(pattern)
			return strings.HasPrefix(name, prefix) && rule.allows(do, cluster, name, false)
		})
	})
}

// MayIn reports whether r includes a permission on at least one object name in the given backend.
func (r Rights) MayIn(do Verb, cluster string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool {
		rule.Names = nil
		return rule.allows(do, cluster, "", false)
	})
}

// Scope returns a key for what r can see and which problems it can acknowledge. Rights with the same key can share a
// view.
func (r Rights) Scope() string {
	var all []string
	for _, rule := range r.rules {
		if len(rule.May) > 0 {
			clusters, names := slices.Sorted(slices.Values(rule.Clusters)), slices.Sorted(slices.Values(rule.Names))
			verbs := ""
			for _, verb := range []Verb{SeeValues, Ask, Configure} {
				if slices.Contains(rule.May, verb) {
					verbs += string(verb)
				}
			}
			all = append(all, strings.Join([]string{verbs, strings.Join(clusters, "\x01"), strings.Join(names, "\x01")}, "\x02"))
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), "\x03")
}

// Who returns the sorted names of the groups and users that have a permission on the named object.
func (p *Policy) Who(do Verb, cluster, name string) []string {
	var all []string
	for _, rule := range p.Rules {
		if rule.allows(do, cluster, name, false) {
			all = append(append(all, rule.Groups...), rule.Users...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
