package cli

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/problems"
)

// consoleVariable has the console of who doesn't name one.
const consoleVariable = "LOCKCTL_CONSOLE"

// consoleOf is the console whose list is asked for, "" for none.
func (a *app) consoleOf(o problemsOptions) (string, error) {
	itself := o.rules != "" || o.printRules || len(a.backends) > 0
	switch _, user := backendurl.CutUser(o.console); {
	case o.console == "" && itself:
		return "", nil
	case o.console == "":
		return a.env(consoleVariable), nil
	case itself:
		return "", usageError("--console cannot be combined with --rules, --print-rules or --backend, because the console uses its own rules and backends")
	case hasPassword(user):
		return "", usageError("--console contains a password, which other users can see in the process list; set the URL in %s instead", consoleVariable)
	}
	return o.console, nil
}

// askConsole asks a console for its list. It returns an error with the list if that console does not know how
// everything is.
func (a *app) askConsole(ctx context.Context, address, prefix string) ([]problems.Problem, error) {
	if scheme := schemeOf(address); scheme != "http" && scheme != "https" {
		return nil, usageError("the console URL must start with http: or https:, such as http://127.0.0.1:8700/")
	}
	remote, err := a.newRemoteConsole(address)
	if err != nil {
		return nil, err
	}
	defer remote.client.CloseIdleConnections()
	var answer console.Problems
	if err := remote.get(ctx, "problems", url.Values{"prefix": {prefix}}, &answer); err != nil {
		return nil, err
	}
	if answer.Problems == nil {
		return nil, remote.noConsole()
	}
	var unknown []string
	for _, b := range answer.Backends {
		if b.State != "live" {
			unknown = append(unknown, b.Name)
		}
	}
	if len(unknown) > 0 {
		return answer.Problems, &exit{exitUnavailable, fmt.Errorf("the console cannot reach %s", strings.Join(unknown, ", "))}
	}
	if n := len(answer.Unknown); n > 0 {
		reason := answer.Unknown[0]
		if n > 1 {
			reason += fmt.Sprintf(" (and %d more)", n-1)
		}
		return answer.Problems, &exit{exitUnavailable, fmt.Errorf("the console's problem list may be incomplete, try again later: %s", oneline.Text(reason))}
	}
	return answer.Problems, nil
}
