package console

import (
	"net/http"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/connect/localreq"
)

// anonymousRights returns the rights of a request to a console without Options.Access.
func (c *Console) anonymousRights(r *http.Request) access.Rights {
	verbs := []access.Verb{access.See}
	switch {
	case c.opts.AllowChanges && localreq.IsDirect(r):
		verbs = access.Verbs()
	case c.opts.ShowValues:
		verbs = append(verbs, access.SeeValues)
	}
	policy := access.Policy{Rules: []access.Rule{{Users: []string{""}, May: verbs}}}
	return policy.Rights(access.Person{})
}

// anonymousRefusal explains how to get a permission that anonymousRights does not grant.
func (c *Console) anonymousRefusal(verb access.Verb) string {
	switch {
	case verb == access.SeeValues:
		return "To show them, start the console with --show-values, or with --access and a rule that grants “see-values”."
	case c.opts.AllowChanges:
		return "--allow-changes does not apply to requests from other hosts or through proxies. " +
			"Open the console at a loopback address, or start it with --access."
	}
	return "This console is read-only. To enable actions, start it with --allow-changes or --access."
}
