package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/recipes"
)

// A visitor is who sends a request.
type visitor struct {
	console *Console
	hub     *hub           // the picture of what the visitor may see
	name    string         // "" where nobody is asked for it
	policy  *access.Policy // that the request goes by; nil where nobody is asked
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
	visitorKey = "visitor"
	noRules    = "No access rules are in effect, so this console denies every request. Check its access file and its log."
)

// visitor says who sends a request.
func (c *Console) visitor(ec echo.Context) visitor {
	v, _ := ec.Get(visitorKey).(visitor)
	return v
}

// meet has handlers know who sends a request. It refuses who does not say so, if people have to: but for what load
// balancers ask, and the files that pages are made with.
func (c *Console) meet(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		path := strings.TrimPrefix(ec.Path(), c.opts.BasePath)
		if path == healthPath || path == readyPath || strings.HasPrefix(path, assetPath) {
			return next(ec)
		}
		v := visitor{console: c, hub: c.hub, policy: c.policy.Load()}
		if v.policy != nil {
			v.header, v.proxied = ec.Request().Header, c.guard.proxied(ec.Request())
			who, err := v.policy.Identify(ec.Request(), v.proxied)
			switch {
			case len(v.policy.Rules) == 0 && err == nil:
				return echo.NewHTTPError(http.StatusForbidden, noRules)
			case len(v.policy.Rules) == 0:
				ec.Response().Header().Set(echo.HeaderWWWAuthenticate, "Bearer")
				return echo.NewHTTPError(http.StatusUnauthorized, noRules)
			case errors.Is(err, access.ErrUnknown):
				ec.Response().Header().Set(echo.HeaderWWWAuthenticate, "Bearer")
				return echo.NewHTTPError(http.StatusUnauthorized, "Authentication is required. Sign in through an authenticating proxy "+
					"that the console trusts (lockctl console --trust-proxy), or send an API token.")
			case err != nil:
				return echo.NewHTTPError(http.StatusUnauthorized, capital(err.Error())+".")
			}
			v.name, v.rights = who.Name, v.policy.Rights(who)
			if v.hub = c.scopes.of(v.rights); v.hub == nil {
				return echo.NewHTTPError(http.StatusForbidden, fmt.Sprintf(
					"User %s has no access to this console. An access rule must list the user or one of the user's groups (%s).", known(who.Name), known(strings.Join(who.Groups, ", "))))
			}
		}
		ec.Set(visitorKey, v)
		return next(ec)
	}
}

// whole is for what sums up everything, and so is for those who may see everything.
func (c *Console) whole(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		if v := c.visitor(ec); !v.mayAll(access.See, "", "") {
			return echo.NewHTTPError(http.StatusForbidden, "This endpoint requires the “see” permission for all objects.")
		}
		return next(ec)
	}
}

// known is a name that a request has, as it can be shown.
func known(text string) string {
	if text == "" {
		return "none"
	}
	return escape(text, maxShown)
}

// may reports whether the visitor may do that to an object, or to a name that nothing has yet.
func (v visitor) may(do access.Verb, backend, name string) bool {
	if v.policy != nil {
		return v.rights.May(do, backend, name)
	}
	return do == access.See || v.console.opts.AllowChanges
}

// mayAll reports whether the visitor may do that to all objects of a backend whose names begin so. A backend "" stands
// for all of them.
func (v visitor) mayAll(do access.Verb, backend, prefix string) bool {
	if v.policy != nil {
		return v.rights.MayAll(do, backend, prefix)
	}
	return v.may(do, backend, prefix)
}

// again returns the visitor with the rights that the same request would have now. Rules and tokens change while a stream is
// open or an action is pending.
func (v visitor) again() visitor {
	if v.policy == nil {
		return v
	}
	v.policy, v.rights = v.console.policy.Load(), access.Rights{}
	if who, err := v.policy.Identify(&http.Request{Header: v.header}, v.proxied); err == nil {
		v.rights = v.policy.Rights(who)
	}
	return v
}

// seesTheSame reports whether the visitor's request would be shown the same now.
func (v visitor) seesTheSame() bool { return v.again().rights.Scope() == v.rights.Scope() }

// refusal says, in a sentence, why the visitor may not do that, and who may.
func (v visitor) refusal(do access.Verb, backend, name string) string {
	if v.policy == nil {
		return "This console is read-only. To enable actions, start it with --allow-changes or --access."
	}
	who := v.policy.Who(do, backend, name)
	if len(who) == 0 {
		return fmt.Sprintf("This requires the “%s” permission, which no access rule grants for this object.", do)
	}
	return fmt.Sprintf("This requires the “%s” permission, which is granted to: %s.", do, known(strings.Join(who, ", ")))
}

// owner returns the identity that the visitor's actions are attributed to. The label repeats the signed-in user because
// Owner.String omits User, and it is what holders, logs and the history print, including those of older versions.
func (v visitor) owner() recipes.Owner {
	o := recipes.Self()
	o.Program = "console"
	if v.name != "" {
		o.User, o.Label = v.name, v.name
	}
	return o
}
