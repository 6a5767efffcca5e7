package history

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/problems"
)

// FetchProblems returns the problems that the console at address reports for names with the given prefix. If the list
// may be incomplete, it returns both the list and an error.
func FetchProblems(ctx context.Context, env *cmdutil.Env, address, prefix string) ([]problems.Problem, error) {
	if !isConsoleURL(address) {
		return nil, cmdutil.UsageErrorf("the console URL must start with http: or https:, such as http://127.0.0.1:8700/")
	}
	c, err := newConsoleClient(env, address)
	if err != nil {
		return nil, err
	}
	defer c.client.CloseIdleConnections()
	var response console.Problems
	if err := c.get(ctx, "problems", url.Values{"prefix": {prefix}}, &response); err != nil {
		return nil, err
	}
	if response.Problems == nil {
		return nil, c.notConsoleError()
	}
	var unreachable []string
	for _, b := range response.Backends {
		if b.State != "live" {
			unreachable = append(unreachable, b.Name)
		}
	}
	if len(unreachable) > 0 {
		return response.Problems, cmdutil.Errorf(cmdutil.ExitUnavailable, "the console cannot reach %s", strings.Join(unreachable, ", "))
	}
	if n := len(response.Unknown); n > 0 {
		reason := response.Unknown[0]
		if n > 1 {
			reason += fmt.Sprintf(" (and %d more)", n-1)
		}
		return response.Problems, cmdutil.Errorf(cmdutil.ExitUnavailable, "the console's problem list may be incomplete, try again later: %s", oneline.Text(reason))
	}
	return response.Problems, nil
}
