package postgres

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
)

// poolerLoginErrors maps PgBouncer's messages for a failed login to the codes that PostgreSQL uses. PgBouncer sends all of
// them as a protocol violation, as it does for temporary failures, so only the message tells them apart.
var poolerLoginErrors = map[string]lazyregexp.Regexp{
	wrongPassword: lazyregexp.New(`^((SASL|password|PAM|LDAP) authentication failed|no such user)`),
	notAuthorized: lazyregexp.New(`^((certificate|"trust") authentication failed|login rejected|SSL required)`),
	"3D000":       lazyregexp.New(`^(no such database|database ".*" does not exist)`),
}

// translatePoolerError returns the error that a direct connection would have returned if err is a login that PgBouncer
// rejected. It returns other errors unchanged.
func translatePoolerError(err error) error {
	var serverErr *pgconn.PgError
	if !errors.As(err, &serverErr) || serverErr.Code != "08P01" {
		return err
	}
	for code, message := range poolerLoginErrors {
		if message().MatchString(serverErr.Message) {
			direct := *serverErr
			direct.Code = code
			return Fault(&direct)
		}
	}
	return err
}
