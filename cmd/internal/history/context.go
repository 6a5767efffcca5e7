package history

import (
	"context"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/record"
)

// errNotRecording is part of the error from a console that has no history database.
var errNotRecording = errors.New("does not record history")

// SameConsole reports whether two console URLs differ at most in their credentials and a trailing slash.
func SameConsole(a, b string) bool {
	a, _ = backendurl.CutUserinfo(a)
	b, _ = backendurl.CutUserinfo(b)
	return strings.TrimSuffix(a, "/") == strings.TrimSuffix(b, "/")
}

// consoleToken returns the API token for the console at address, and the variable or file that it came from. A context's
// token is sent only to that context's console.
func consoleToken(env *cmdutil.Env, address string) (token, from string, err error) {
	if token = strings.TrimSpace(env.Getenv(consoleTokenVariable)); token != "" {
		return token, consoleTokenVariable, nil
	}
	c, _ := backend.ActiveContext(env) // an address from elsewhere works without a valid context
	if c.ConsoleTokenFile == "" || !SameConsole(address, c.Console) {
		return "", "", nil
	}
	data, err := limitfile.Read(c.ConsoleTokenFile, limitfile.Secret)
	if err != nil {
		return "", "", cmdutil.UsageErrorf("cannot read the console-token-file of context %q: %w", c.Name, err)
	}
	if token = reload.Trim(data); token == "" { // not an error, because the console may need no token
		env.Logf("warning: the console-token-file %q is empty", c.ConsoleTokenFile)
	}
	return token, c.ConsoleTokenFile, nil
}

// contextConsole returns the address of the context's console, or "" if there is none or it records no history.
func contextConsole(ctx context.Context, env *cmdutil.Env) (string, error) {
	c, err := backend.ActiveContext(env)
	if c.Console == "" {
		return "", err
	}
	client, err := newConsoleClient(env, c.Console)
	if err != nil {
		return "", err
	}
	defer client.client.CloseIdleConnections()
	for _, err := range client.Holds(ctx, record.Query{Limit: 1}) {
		if errors.Is(err, errNotRecording) {
			return "", nil
		}
		if cmdutil.ExitCode(err) == cmdutil.ExitUnavailable { // the command's own query reports any other error
			return "", err
		}
	}
	return c.Console, nil
}
