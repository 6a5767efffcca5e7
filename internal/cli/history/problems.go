package history

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/problems"
)

// FetchProblems returns the problems that the console at address reports for names with the given prefix. If the list
// may be incomplete, it returns both the list and an error.
func FetchProblems(ctx context.Context, env *cmdutil.Env, address, prefix string) ([]problems.Problem, error) {
	if !isConsoleURL(address) {
		return nil, cmdutil.UsageErrorf("the console URL must start with http: or https:, such as http://127.0.0.1:8700/")
	}
	remote, err := newConsoleClient(env, address)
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
		return answer.Problems, cmdutil.Errorf(cmdutil.ExitUnavailable, "the console cannot reach %s", strings.Join(unknown, ", "))
	}
	if n := len(answer.Unknown); n > 0 {
		reason := answer.Unknown[0]
		if n > 1 {
			reason += fmt.Sprintf(" (and %d more)", n-1)
		}
		return answer.Problems, cmdutil.Errorf(cmdutil.ExitUnavailable, "the console's problem list may be incomplete, try again later: %s", oneline.Text(reason))
	}
	return answer.Problems, nil
}
