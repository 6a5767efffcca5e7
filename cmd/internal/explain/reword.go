// Package explain turns the libraries' errors into messages that name commands, flags and holders.
package explain

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
)

// shellWord matches an argument that needs no quoting, and is not a flag.
var shellWord = lazyregexp.New(`^\w[\w./-]*$`)

// noTable replaces the drivers' advice for Go programs, because lockctl creates the table itself.
var noTable = strings.NewReplacer(errdetail.MigrateTable, createdOnFirstUse, errdetail.MigrateIt, createdOnFirstUse)

const createdOnFirstUse = "the table is created when the first lock is acquired"

// Message returns the message for err, with flags in place of the Go options that the libraries name.
func Message(err error) string {
	if m, ok := errors.AsType[*errdetail.MismatchError](err); ok && m.Setting == errdetail.LatchCount {
		return fmt.Sprintf("latch %q was created with --count %d, not %d", m.Name, m.Stored, m.Requested)
	}
	text := noTable.Replace(err.Error())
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

// ConflictAsNotAcquired gives recipes.ErrConflict the exit code ExitNotAcquired, for commands whose precondition is
// expected to fail at times, such as cas. It also drops the generic part of the message.
func ConflictAsNotAcquired(err error) error {
	if errors.Is(err, recipes.ErrConflict) {
		text := strings.Replace(err.Error(), recipes.ErrConflict.Error()+": ", "", 1)
		return cmdutil.WithCode(cmdutil.ExitNotAcquired, errors.New(text))
	}
	return err
}

// LimitConflict explains the recipes.ErrConflict of an attempt to acquire permits of the named semaphore.
func LimitConflict(name string, err error) error {
	if errors.Is(err, errdetail.ErrNoLimit) {
		return cmdutil.UsageErrorf("semaphore %q has no limit yet; set one with --at-most N", name)
	}
	m, ok := errors.AsType[*errdetail.MismatchError](err)
	if !ok {
		return err
	}
	return cmdutil.UsageErrorf("semaphore %q has limit %d, not %d; change it with: lockctl semaphore %s %[3]d",
		name, m.Stored, m.Requested, NameArgument(name))
}

// NameArgument returns name for use in a suggested command, or a placeholder if name would need quoting.
func NameArgument(name string) string { return cmp.Or(shellWord().FindString(name), "NAME") }
