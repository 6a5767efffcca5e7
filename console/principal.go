package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// A principal is the sender of a request.
type principal struct {
	console *Console
	pages   *ui.Pages // what the principal may see
	name    string    // "" if authentication is disabled
	groups  []string
	policy  *access.Policy // the policy at the time of the request; nil if authentication is disabled
	rights  access.Rights
	header  http.Header // of the request, to authenticate it again later
	proxied bool        // the request came from a trusted proxy
}

// SetAccess replaces [Options.Access] for all subsequent requests. A policy without rules denies every request. The
// caller must not modify the policy afterward.
//
// If the new policy changes what a user can see, the user's update stream stops immediately and is closed within 5
// seconds. Pending release requests of users who lose the [access.Ask] permission are withdrawn within the same time.
//
// SetAccess returns [recipes.ErrInvalid] if policy is nil or if the console was created without Options.Access.
func (c *Console) SetAccess(policy *access.Policy) error {
	switch {
	case policy == nil:
		return &recipes.InvalidError{Field: "policy", Problem: "is nil"}
	case c.opts.Access == nil:
		return &recipes.InvalidError{Field: "policy", Problem: "requires a console that was created with Options.Access"}
	}
	c.policy.Store(policy)
	return nil
}

const (
	principalKey   = "principal" // in the echo.Context
	noRulesMessage = "No access rules are in effect, so this console denies every request. Check its access file and its log."
)

// principalOf returns the sender of a request, or the zero value if the request has not been authenticated.
func principalOf(ec echo.Context) principal {
	p, _ := ec.Get(principalKey).(principal)
	return p
}

// authenticate identifies the sender of each request and selects the pages that the sender may see. Health checks and
// static files need no authentication.
func (c *Console) authenticate(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		path := strings.TrimPrefix(ec.Path(), c.opts.BasePath)
		if path == healthPath || path == readyPath || strings.HasPrefix(path, ui.AssetPath) {
			return next(ec)
		}
		if !strings.HasPrefix(ec.Request().URL.Path+"/", c.opts.BasePath+"/") {
			return echo.ErrNotFound // the response names the base path; credentials would not help
		}
		p, err := c.identify(ec.Request())
		if err != nil {
			return err
		}
		p.pages = c.scopes.pagesFor(p.rights)
		if p.pages == nil {
			return p.noAccess()
		}
		ec.Set(principalKey, p)
		return next(ec)
	}
}

// identify returns the sender of a request, without its pages.
func (c *Console) identify(r *http.Request) (principal, error) {
	p := principal{console: c, policy: c.policy.Load()}
	if p.policy == nil {
		p.rights = c.anonymousRights(r)
		return p, nil
	}
	p.header, p.proxied = r.Header, c.guard.fromTrustedProxy(r)
	person, err := p.policy.Identify(r, p.proxied)
	switch {
	case len(p.policy.Rules) == 0 && err == nil:
		return p, echo.NewHTTPError(http.StatusForbidden, noRulesMessage)
	case len(p.policy.Rules) == 0:
		return p, echo.NewHTTPError(http.StatusUnauthorized, noRulesMessage)
	case errors.Is(err, access.ErrUnknown):
		return p, c.noCredentials(r, p)
	case err != nil:
		return p, &refusal{cause: causeCredentials, code: http.StatusUnauthorized, message: human.Capitalize(err.Error()) + "."}
	}
	p.name, p.groups, p.rights = person.Name, person.Groups, p.policy.Rights(person)
	return p, nil
}

// noCredentials explains why a request has no identity. The response to an untrusted address does not depend on the
// request's headers, so it reveals neither the name of the user header nor the trusted addresses.
func (c *Console) noCredentials(r *http.Request, p principal) error {
	const required = "Authentication is required. "
	header := p.userHeader()
	sent := len(r.Header.Values(header)) > 0
	if p.proxied {
		problem := "sent no " + header + " header"
		if sent {
			problem = "sent an empty " + header + " header"
		}
		return &refusal{cause: causeNoUser, code: http.StatusUnauthorized, message: fmt.Sprintf(
			"%sThe proxy %s, and the request has no API token. Sign in through the proxy, or send an API token.%s", required, problem, p.emailHint())}
	}
	message := fmt.Sprintf("%sThe request has no API token, and it came from %s, which is not a trusted proxy (lockctl console --trust-proxy). "+
		"Sign in through a trusted proxy, or send an API token.", required, describeRemote(r))
	if !sent { // an anonymous client, which is no sign of a misconfiguration
		return echo.NewHTTPError(http.StatusUnauthorized, message)
	}
	return &refusal{cause: causeUntrustedProxy, code: http.StatusUnauthorized, message: message, detail: fmt.Sprintf(
		"The console ignored the request's %s header, because it trusts only these proxies: %v.", header, c.guard.proxies)}
}

// noAccess explains that no rule applies to the principal. It describes the principal, but none of the rules.
func (p principal) noAccess() error {
	message := fmt.Sprintf("User %s has no access to this console. An access rule must list the user or one of the user's groups (%s).",
		displayName(p.name), p.displayGroups())
	if p.proxied && strings.TrimSpace(p.header.Get(p.userHeader())) != "" { // as opposed to an API token
		if len(p.groups) == 0 {
			message += fmt.Sprintf(" The proxy sent no groups in %s; check that it requests the “groups” scope.",
				cmp.Or(p.policy.GroupsHeader, access.DefaultGroupsHeader))
		}
		message += p.emailHint()
	}
	return &refusal{cause: causeNoAccess, code: http.StatusForbidden, message: message}
}

func (p principal) userHeader() string { return cmp.Or(p.policy.UserHeader, access.DefaultUserHeader) }

// emailHint returns a suffix for a refusal if the proxy sent an email address that is not the user's name. By default,
// oauth2-proxy sends the identity provider's opaque ID as the user.
func (p principal) emailHint() string {
	email := strings.TrimSpace(p.header.Get("X-Forwarded-Email"))
	if email == "" || email == p.name {
		return ""
	}
	return fmt.Sprintf(" To identify the user as %s, start oauth2-proxy with --prefer-email-to-user, "+
		"or set “user-header: X-Forwarded-Email” in the access file.", displayName(email))
}

// identity states who the principal was authenticated as.
func (p principal) identity() string {
	return fmt.Sprintf("You are authenticated as %s (groups: %s).", displayName(p.name), p.displayGroups())
}

func (p principal) displayGroups() string {
	return human.Escape(cmp.Or(strings.Join(p.groups, ", "), "none"), 300)
}

// requireSeeAll protects a handler whose response aggregates all objects.
func requireSeeAll(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		if !principalOf(ec).mayAll(access.See, "", "") {
			return echo.NewHTTPError(http.StatusForbidden, "This endpoint requires the “see” permission for all objects.")
		}
		return next(ec)
	}
}

// displayName escapes a name for an error message.
func displayName(text string) string {
	if text == "" {
		return "none"
	}
	return human.Escape(text, human.Short)
}

// may reports whether the principal has a permission on the named object, which need not exist.
func (p principal) may(verb access.Verb, backend, name string) bool {
	return p.rights.May(verb, backend, name)
}

// mayAll reports whether the principal has a permission on all objects whose names start with prefix. An empty
// backend means all backends.
func (p principal) mayAll(verb access.Verb, backend, prefix string) bool {
	return p.rights.MayAll(verb, backend, prefix)
}

// reauthenticated returns the principal with the rights that the same request would have now. Rules and tokens can
// change while a stream is open or an action is pending.
func (p principal) reauthenticated() principal {
	if p.policy == nil {
		return p
	}
	p.policy, p.rights = p.console.policy.Load(), access.Rights{}
	if person, err := p.policy.Identify(&http.Request{Header: p.header}, p.proxied); err == nil {
		p.rights = p.policy.Rights(person)
	}
	return p
}

// hasSameScope reports whether the current policy would select the same pages for the principal.
func (p principal) hasSameScope() bool { return p.reauthenticated().rights.Scope() == p.rights.Scope() }

// check returns why the principal lacks a permission on an object, or "" if the principal has it.
func (p principal) check(verb access.Verb, backend, name string) string {
	if p.may(verb, backend, name) {
		return ""
	}
	return p.refusal(verb, backend, name)
}

// refusal explains that a permission is required. If the principal can see the object, it also names the users and
// groups to ask for help.
func (p principal) refusal(verb access.Verb, backend, name string) string {
	if p.policy == nil {
		return p.console.anonymousRefusal(verb)
	}
	if !p.may(access.See, backend, name) {
		return fmt.Sprintf("This requires the “%s” permission.", verb)
	}
	grantees := p.policy.Who(verb, backend, name)
	if len(grantees) == 0 {
		return fmt.Sprintf("This requires the “%s” permission, which no access rule grants for this object.", verb)
	}
	return fmt.Sprintf("This requires the “%s” permission, which is granted to: %s.", verb, displayName(strings.Join(grantees, ", ")))
}

// owner returns the identity that the principal's actions are attributed to. The label repeats the signed-in user
// because Owner.String omits User, and it is what holders, logs and the history print, including those of older
// versions.
func (p principal) owner() recipes.Owner {
	o := recipes.Self()
	o.Program = "console"
	if p.name != "" {
		o.User, o.Label = p.name, p.name
	}
	return o
}
