package cli

import (
	"context"
	"errors"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/record"
)

// recordVariable has the record of those who don't name one.
const recordVariable = "LOCKCTL_RECORD"

// A recordFlag is the flag --record.
type recordFlag string

func (r *recordFlag) add(cmd *cobra.Command, usage string) {
	cmd.Flags().StringVar((*string)(r), "record", "", usage)
}

// url is that of the record that the user has named, "" for none.
func (r recordFlag) url(a *app) (string, error) {
	if r == "" {
		return a.env(recordVariable), nil
	}
	if _, user := backendurl.CutUser(string(r)); hasPassword(user) || secretIn(string(r)) != "" {
		return "", usageError("--record contains a password, which other users can see in the process list; set the URL in %s instead", recordVariable)
	}
	return string(r), nil
}

// ofConsole reports whether a record's URL is that of a console.
func ofConsole(url string) bool { return schemeOf(url) == "http" || schemeOf(url) == "https" }

// An openRecord is a record that a command reads.
type openRecord struct {
	source  record.Source
	backend string           // whose part of it is meant, "" for all
	close   func(err *error) // as that of a connection
}

// openRecord opens the record that the user has named, or else what the service itself knows. The command uses the
// context that it returns, and defers close.
func (a *app) openRecord(ctx context.Context, from recordFlag) (context.Context, *openRecord, error) {
	url, err := from.url(a)
	if err != nil {
		return nil, nil, err
	}
	if url == "" {
		return a.serviceRecord(ctx)
	}
	backend := ""
	if len(a.backends) > 0 { // LOCKCTL_BACKEND is there for other commands
		b, err := a.oneBackend()
		if err != nil {
			return nil, nil, err
		}
		backend = b.name()
	}
	ctx, cancel := interruptible(ctx)
	source, end, err := a.readRecord(ctx, url)
	if err != nil {
		defer cancel()
		return nil, nil, because(ctx, err)
	}
	return ctx, &openRecord{source, backend, func(err *error) {
		*err = because(ctx, errors.Join(*err, end()))
		cancel()
	}}, nil
}

// plainPath matches a file name. It excludes connection strings, which must not be echoed because they can contain a password.
var plainPath = regexp.MustCompile(`^[\w./-]+$`)

// readRecord opens a record to read it, of a console or in a database.
func (a *app) readRecord(ctx context.Context, url string) (source record.Source, end func() error, err error) {
	switch schemeOf(url) {
	case "http", "https":
		remote, err := a.newRemoteConsole(url)
		if err != nil {
			return nil, nil, err
		}
		return remote, remote.close, nil
	case "sqlite", "postgres", "postgresql":
	default: // those who open databases know of no consoles
		hint := ""
		if plainPath.MatchString(url) {
			hint = "; for a SQLite file, use sqlite:" + url
		}
		return nil, nil, usageError("the history URL must start with http:, https:, sqlite: or postgres:%s", hint)
	}
	r, err := recordurl.Open(ctx, url, &recordurl.Options{Options: record.Options{ReadOnly: true}, Warn: a.warnOfRecord})
	if err != nil {
		return nil, nil, err
	}
	return r, r.Close, nil
}

func (a *app) warnOfRecord(problem string) { a.say("history: %s", problem) }
