package cli

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/lockctl/lockctl/recipes"
)

// This file restates text from the libraries in terms of commands and flags. Text that does not match a pattern is
// shown unchanged.

var (
	latchCount     = regexp.MustCompile(`^(latch ".*"): ` + recipes.ErrConflict.Error() + `: the initial count is (\d+, not \d+)$`)
	semaphoreLimit = regexp.MustCompile(`: the limit is (\d+), not (\d+)$`)
	shellWord      = regexp.MustCompile(`^\w[\w./-]*$`) // needs no quoting, and is not a flag
)

// limitConflict explains the recipes.ErrConflict of an attempt to acquire permits of the named semaphore.
func limitConflict(name string, err error) error {
	if strings.HasSuffix(err.Error(), ": no limit has been set") {
		return usageError("semaphore %q has no limit yet; set one with --at-most N", name)
	}
	limits := semaphoreLimit.FindStringSubmatch(err.Error())
	if limits == nil {
		return err
	}
	return usageError("semaphore %q has limit %s, not %s; change it with: lockctl semaphore %s %[3]s",
		name, limits[1], limits[2], nameArgument(name))
}

// nameArgument returns name for use in a suggested command, or a placeholder if name would need quoting.
func nameArgument(name string) string { return cmp.Or(shellWord.FindString(name), "NAME") }

// storeNames maps the values of Engine to the stores' proper names.
var storeNames = map[string]string{
	"dynamodb": "DynamoDB", "kubernetes": "Kubernetes", "mysql": "MySQL", "postgres": "PostgreSQL",
	"redis": "Redis", "redlock": "Redlock", "sqlite": "SQLite", "zookeeper": "ZooKeeper",
}

// storeName returns the name of a client's store, for messages.
func storeName(s service) string { return cmp.Or(storeNames[s.Engine()], s.Engine()) }

// reword describes a loss on a lease store in terms of the lease, because such a store has no queue entries.
func (s *session) reword(text string) string {
	if s.client != nil {
		return text
	}
	return strings.Replace(text, "lost: "+recipes.LostUnknown.String(), "lost: the lease no longer exists (it was broken or has expired)", 1)
}

// A reworded is an error with a different message.
type reworded struct {
	error
	text string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.error }

// rewordError applies reword to the message of err, which may be nil.
func (s *session) rewordError(err error) error {
	if err == nil || s.reword(err.Error()) == err.Error() {
		return err
	}
	return reworded{err, s.reword(err.Error())}
}
