// Package access says who may do what in the console: a file of rules names groups of people, and what they may do to which
// objects. Who somebody is, a proxy that asks for a login says in headers; programs have tokens.
package access

import (
	"slices"
	"strings"
)

// A Verb is something that people may be allowed to do.
type Verb string

// The verbs. Whoever may do anything to an object may also see it.
const (
	See       Verb = "see"        // that objects exist, who holds them and who waits
	SeeValues Verb = "see-values" // stored values, metadata, why work has failed, and rate-limit keys
	Ask       Verb = "ask"        // ask a holder to release a lock, and acknowledge problems
	Break     Verb = "break"      // take a lock from its holder
	Requeue   Verb = "requeue"    // hand dead letters out again
	Delete    Verb = "delete"     // remove items, and what is stored of an object
	Configure Verb = "configure"  // pause queues, set limits and values, lift barriers
)

// Verbs are all that there are.
func Verbs() []Verb { return []Verb{See, SeeValues, Ask, Break, Requeue, Delete, Configure} }

// A Rule lets some people do something to some objects. What no rule allows is refused.
type Rule struct {
	Groups []string // whom it is for: all members of these groups,
	Users  []string // and these people. Both are compared exactly

	Clusters []string // backends as the console calls them; none stands for all
	// Names are the objects. One that ends with "/" or "*" stands for all names that begin so; none for all.
	Names []string
	May   []Verb
}

// A Person is who sends a request.
type Person struct {
	Name   string
	Groups []string
}

func (r Rule) isFor(p Person) bool {
	return slices.Contains(r.Users, p.Name) || slices.ContainsFunc(r.Groups, func(group string) bool { return slices.Contains(p.Groups, group) })
}

// allows reports whether the rule lets people do that to all objects of a cluster whose names begin so, or to
// one of that name. A cluster "" stands for all of them.
func (r Rule) allows(do Verb, cluster, name string, all bool) bool {
	if !slices.Contains(r.May, do) && (do != See || len(r.May) == 0) {
		return false
	}
	if len(r.Clusters) > 0 && !slices.Contains(r.Clusters, cluster) {
		return false
	}
	return len(r.Names) == 0 || slices.ContainsFunc(r.Names, func(pattern string) bool {
		if begin, ok := beginning(pattern); ok {
			return strings.HasPrefix(name, begin)
		}
		return name == pattern && !all
	})
}

// beginning is how names begin that a pattern stands for, and false if it is one name.
func beginning(pattern string) (string, bool) {
	if begin, ok := strings.CutSuffix(pattern, "*"); ok {
		return begin, true
	}
	return pattern, strings.HasSuffix(pattern, "/")
}

// Rights are what somebody may do.
type Rights struct{ rules []Rule }

// Rights are those of a person.
func (p *Policy) Rights(who Person) Rights {
	var r Rights
	for _, rule := range p.Rules {
		if rule.isFor(who) {
			r.rules = append(r.rules, rule)
		}
	}
	return r
}

// May reports whether they include to do that to an object.
func (r Rights) May(do Verb, cluster, name string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool { return rule.allows(do, cluster, name, false) })
}

// MayAll reports whether they include to do that to all objects whose names begin so. A cluster "" stands for all.
func (r Rights) MayAll(do Verb, cluster, prefix string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool { return rule.allows(do, cluster, prefix, true) })
}

// MayIn reports whether they include to do that to anything in a cluster.
func (r Rights) MayIn(do Verb, cluster string) bool {
	return slices.ContainsFunc(r.rules, func(rule Rule) bool {
		rule.Names = nil
		return rule.allows(do, cluster, "", false)
	})
}

// Scope is a text that is the same for rights that let people see the same, including which problems they may acknowledge.
func (r Rights) Scope() string {
	var all []string
	for _, rule := range r.rules {
		if len(rule.May) > 0 {
			clusters, names := slices.Sorted(slices.Values(rule.Clusters)), slices.Sorted(slices.Values(rule.Names))
			shown := ""
			for _, verb := range []Verb{SeeValues, Ask} {
				if slices.Contains(rule.May, verb) {
					shown += string(verb)
				}
			}
			all = append(all, strings.Join([]string{shown, strings.Join(clusters, "\x01"), strings.Join(names, "\x01")}, "\x02"))
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), "\x03")
}

// Who are the groups and people that may do that to an object, for those who may not.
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
