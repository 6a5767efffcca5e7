package postgres

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestClassifyMapsPermanentErrors(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]struct {
		kind error
		text string
	}{
		"28000": {driver.ErrDenied, "refused"}, "28P01": {driver.ErrDenied, "refused"}, "42501": {driver.ErrDenied, "refused"},
		"3D000": {recipes.ErrInvalid, "create the database"}, "3F000": {recipes.ErrInvalid, "create the schema"},
		"42P01": {recipes.ErrInvalid, "Migrate"}, "42703": {recipes.ErrInvalid, "Migrate"},
		"42704": {recipes.ErrInvalid, "parameter"}, "22023": {recipes.ErrInvalid, "parameter"},
	} {
		err := classify(&pgconn.PgError{Code: code, Message: "refused"})
		require.ErrorIs(t, err, want.kind, code)
		require.ErrorContains(t, err, want.text)
	}
	require.NoError(t, classify(&pgconn.PgError{Code: "53300"})) // too many connections
	require.NoError(t, classify(errors.New("other")))
}
