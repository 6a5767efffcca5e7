package console

import (
	"context"
	"errors"
	"iter"
	"net/http"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/lockapi"
	"github.com/lockctl/lockctl/internal/connect/localreq"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const lockAPIPath = apiPath + "v1/"

// searchedHolds is the number of a lock's latest holds among which the lock API searches the history for a lost one.
const searchedHolds = 200

func (c *Console) newLockAPI(backends []Backend) *lockapi.Handler {
	config := lockapi.Config{
		Path: c.opts.BasePath + lockAPIPath, Authenticate: c.authenticateCaller, Address: c.guard.originalAddress, Warn: c.opts.Warn,
	}
	for _, b := range backends {
		served := lockapi.Backend{Name: b.Name, Former: b.Former, Identity: b.Identity, Open: b.LockAPI}
		if c.opts.Record != nil {
			served.History = func(ctx context.Context, name string) iter.Seq2[record.Hold, error] {
				return c.opts.Record.Holds(ctx, record.Query{Backend: b.recordedName(), Name: name, Limit: searchedHolds})
			}
		}
		config.Backends = append(config.Backends, served)
	}
	return lockapi.New(config)
}

// withLockAPI returns hooks that also pass hold records to the lock API, if it serves the backend.
func (c *Console) withLockAPI(hooks live.Hooks, b Backend) live.Hooks {
	if next := hooks.OnHold; b.LockAPI != nil {
		hooks.OnHold = func(backend string, hold recipes.HoldRecord) {
			c.lockAPI.ApplyHold(backend, hold)
			if next != nil {
				next(backend, hold)
			}
		}
	}
	return hooks
}

// authenticateCaller identifies the sender of a request to the lock API, and logs a refusal.
func (c *Console) authenticateCaller(r *http.Request) (lockapi.Caller, error) {
	caller, refused := c.identifyCaller(r)
	if refused != nil {
		c.refusals.add(r, refused)
		return caller, &lockapi.Problem{Status: refused.code, Code: lockapi.Denied, Detail: refused.message}
	}
	return caller, nil
}

func (c *Console) identifyCaller(r *http.Request) (none lockapi.Caller, _ *refusal) {
	if refused := c.guard.checkHost(r); refused != nil {
		return none, refused
	}
	if refused := c.guard.checkOrigin(r); refused != nil {
		return none, refused
	}
	policy := c.policy.Load()
	if policy == nil {
		if !localreq.IsDirect(r) {
			return none, &refusal{cause: causeNotLocal, code: http.StatusForbidden, message: "The lock API requires API tokens for requests " +
				"from other hosts and through proxies. Start the console with --access."}
		}
		return lockapi.Caller{}, nil
	}
	person, err := policy.Identify(r, false) // a user who is signed in to the console must not lend a page the right to lock
	switch {
	case errors.Is(err, access.ErrUnknown):
		return none, &refusal{cause: causeNoToken, code: http.StatusUnauthorized,
			message: "The lock API requires an API token. Send it in the header “Authorization: Bearer TOKEN”."}
	case err != nil && len(policy.Rules) == 0:
		return none, &refusal{cause: causeCredentials, code: http.StatusUnauthorized, message: noRulesMessage}
	case err != nil:
		return none, &refusal{cause: causeCredentials, code: http.StatusUnauthorized, message: human.Capitalize(err.Error()) + "."}
	}
	return lockapi.Caller{Name: person.Name, Rights: new(policy.Rights(person))}, nil
}
