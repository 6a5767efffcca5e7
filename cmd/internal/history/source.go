// Package history connects commands to recorded history. [Open] returns a source to read from: a history database, a
// running console, or the backend itself. [OpenRecorder] and [AuditWriter] write to a history database.
package history

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/record"
)

// EnvVar is the environment variable that sets the default for --record.
const EnvVar = "LOCKCTL_RECORD"

// A Source is an open history source.
type Source struct {
	record.Source
	Backend string        // the backend to restrict queries to, or "" for all
	Conn    *backend.Conn // non-nil if no history is configured, so that the backend itself is the source
	// Truncated is set once a query has read the backend's own history of holds, and its beginning was unavailable.
	Truncated bool

	// Close closes the source and updates the command's error, like [backend.Conn.Close].
	Close func(err *error)
}

// Open opens the history in --record, whose value is from, or else in EnvVar, or else that of the context's console.
// Without any, it falls back to what the backend itself retains. The command uses the returned context for all
// requests, and defers Close.
func Open(ctx context.Context, env *cmdutil.Env, from string) (context.Context, *Source, error) {
	url, err := configuredURL(env, from)
	// LOCKCTL_BACKEND and the current context are not filters, because they are usually set for other commands.
	filter := url != "" && len(env.Backends)+len(env.Contexts) > 0
	if url == "" && err == nil {
		url, err = contextConsole(ctx, env)
	}
	if err != nil {
		return nil, nil, err
	}
	if url == "" {
		ctx, c, err := backend.ConnectAny(ctx, env, backend.WhileResponsive)
		if err != nil {
			return nil, nil, err
		}
		s := &Source{Conn: c, Close: c.Close}
		s.Source = backendSource{c, &s.Truncated}
		return ctx, s, nil
	}
	var b backend.Backend
	if filter {
		if b, err = backend.One(env); err != nil {
			return nil, nil, err
		}
	}
	ctx, cancel := interrupt.Context(ctx)
	source, err := openURL(ctx, env, url)
	name := ""
	if err == nil && filter {
		if name, err = selectBackend(ctx, source, b); err != nil {
			err = errors.Join(err, source.Close())
		}
	}
	if err != nil {
		defer cancel()
		return nil, nil, interrupt.Cause(ctx, err)
	}
	return ctx, &Source{Source: source, Backend: name, Close: func(err *error) {
		*err = interrupt.Cause(ctx, errors.Join(*err, source.Close()))
		cancel()
	}}, nil
}

// configuredURL returns the value of --record, or else that of EnvVar.
func configuredURL(env *cmdutil.Env, flag string) (string, error) {
	if backend.HasPassword(flag) {
		return "", cmdutil.UsageErrorf("--record contains a password, which other users can see in the process list; set the URL in %s instead", EnvVar)
	}
	return cmp.Or(flag, env.Getenv(EnvVar)), nil
}

// isConsoleURL reports whether url is the address of a console, as opposed to a database.
func isConsoleURL(url string) bool {
	return backend.Scheme(url) == "http" || backend.Scheme(url) == "https"
}

// plainPath matches a file name. It excludes connection strings, which must not be echoed because they can contain a password.
var plainPath = lazyregexp.New(`^[\w./-]+$`)

type sourceCloser interface {
	record.Source
	io.Closer
}

// openURL opens a console or a history database for reading.
func openURL(ctx context.Context, env *cmdutil.Env, url string) (sourceCloser, error) {
	switch backend.Scheme(url) {
	case "http", "https":
		return newConsoleClient(env, url)
	case "sqlite", "postgres", "postgresql":
		return recordurl.Open(ctx, url, &recordurl.Options{Options: record.Options{ReadOnly: true}, Warn: warner(env)})
	}
	hint := "" // recordurl's own error would not mention consoles
	if plainPath().MatchString(url) {
		hint = "; for a SQLite file, use sqlite:" + url
	}
	return nil, cmdutil.UsageErrorf("the history URL must start with http:, https:, sqlite: or postgres:%s", hint)
}

// warner returns the function that logs the warnings of a history database.
func warner(env *cmdutil.Env) func(problem string) {
	return func(problem string) { env.Logf("history: %s", problem) }
}
