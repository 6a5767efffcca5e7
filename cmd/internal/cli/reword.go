package cli

import (
	"cmp"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// This file restates text from the libraries in terms of commands and flags. Text that does not match a pattern is
// shown unchanged.

var (
	latchCount     = lazyregexp.New(`^(latch ".*"): ` + recipes.ErrConflict.Error() + `: the initial count is (\d+, not \d+)$`)
	semaphoreLimit = lazyregexp.New(`: the limit is (\d+), not (\d+)$`)
	shellWord      = lazyregexp.New(`^\w[\w./-]*$`) // needs no quoting, and is not a flag
)

// noTable replaces the drivers' advice for Go programs, because lockctl creates the table itself.
var noTable = strings.NewReplacer("create the table with Migrate", createdOnFirstUse, "create it with Migrate", createdOnFirstUse)

const createdOnFirstUse = "the table is created when the first lock is acquired"

// errorMessage returns the message for err, with flags in place of the Go options that the libraries name.
func errorMessage(err error) string {
	text := latchCount().ReplaceAllString(noTable.Replace(err.Error()), "$1 was created with --count $2")
	var invalid *recipes.InvalidError
	if errors.As(err, &invalid) {
		if flag, ok := fieldFlags[invalid.Field]; ok {
			text = strings.Replace(text, invalid.Field, flag, 1)
		}
	}
	return text
}

// fieldFlags maps the fields of the libraries' options to the flags that set them.
var fieldFlags = map[string]string{
	"PutOptions.ID":        "--id",
	"Options.BasePath":     "--base-path",
	"Options.AllowedHosts": "--allow-host",
	"Options.Root":         "the backend URL's root",
}

// conflictAsNotAcquired gives recipes.ErrConflict the exit code ExitNotAcquired, for commands whose precondition is
// expected to fail at times, such as cas. It also drops the generic part of the message.
func conflictAsNotAcquired(err error) error {
	if errors.Is(err, recipes.ErrConflict) {
		text := strings.Replace(err.Error(), recipes.ErrConflict.Error()+": ", "", 1)
		if rest, ok := strings.CutPrefix(text, "revive "); ok {
			text = "requeue " + rest // the command's name for Queue.Revive
		}
		return cmdutil.WithCode(cmdutil.ExitNotAcquired, errors.New(text))
	}
	return err
}

// limitConflict explains the recipes.ErrConflict of an attempt to acquire permits of the named semaphore.
func limitConflict(name string, err error) error {
	if strings.HasSuffix(err.Error(), ": no limit has been set") {
		return cmdutil.UsageErrorf("semaphore %q has no limit yet; set one with --at-most N", name)
	}
	limits := semaphoreLimit().FindStringSubmatch(err.Error())
	if limits == nil {
		return err
	}
	return cmdutil.UsageErrorf("semaphore %q has limit %s, not %s; change it with: lockctl semaphore %s %[3]s",
		name, limits[1], limits[2], nameArgument(name))
}

// nameArgument returns name for use in a suggested command, or a placeholder if name would need quoting.
func nameArgument(name string) string { return cmp.Or(shellWord().FindString(name), "NAME") }
