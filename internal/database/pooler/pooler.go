// Package pooler explains the PostgreSQL errors that a connection pooler in transaction mode causes.
package pooler

import (
	"errors"
	"fmt"
	"strings"
)

// Advice is the remedy for the errors that [Caused] recognizes.
const Advice = "behind PgBouncer or another pooler in transaction mode, add pgbouncer=true to the URL"

// Caused reports whether err means that a prepared statement already exists or is missing. That happens when a pooler
// moves a client to another server session.
func Caused(err error) bool {
	const duplicateStatement, unknownStatement = "42P05", "26000"
	var coded interface{ SQLState() string }
	return errors.As(err, &coded) && (coded.SQLState() == duplicateStatement || coded.SQLState() == unknownStatement)
}

// Explain appends Advice, at most once, to an error that a pooler caused. It returns other errors unchanged.
func Explain(err error) error {
	if !Caused(err) || strings.Contains(err.Error(), Advice) {
		return err
	}
	return fmt.Errorf("%w: %s", err, Advice)
}
