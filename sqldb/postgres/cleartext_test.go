package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
)

// TestPasswordCrossesTheNetworkOnlyIfTheURLSaysSo uses a server without TLS.
func TestPasswordCrossesTheNetworkOnlyIfTheURLSaysSo(t *testing.T) {
	t.Parallel()
	database, _, _ := strings.Cut(pgserver.Start(t).Database(t), "?")
	admin, err := pgconn.Connect(t.Context(), database)
	require.NoError(t, err)
	defer func() { require.NoError(t, admin.Close(t.Context())) }()
	const create = "CREATE ROLE %s LOGIN PASSWORD 'secret';"
	require.NoError(t, admin.Exec(t.Context(), fmt.Sprintf(create+create, pgserver.PasswordRole, pgserver.ClearTextRole)).Close())

	for _, c := range []struct {
		user, mode string
		remote     bool
		want       error
	}{
		{pgserver.ClearTextRole, "prefer", true, errClearText},
		{pgserver.ClearTextRole, "allow", true, errClearText},
		{pgserver.ClearTextRole, "disable", true, nil},
		{pgserver.ClearTextRole, "prefer", false, nil},
		{pgserver.PasswordRole, "prefer", true, nil},
	} {
		config, err := pgconn.ParseConfig(database + "?sslmode=" + c.mode)
		require.NoError(t, err)
		config.User, config.Password = c.user, "secret"
		protectPassword(config, func(string) bool { return c.remote })
		conn, err := pgconn.ConnectConfig(t.Context(), config)
		require.ErrorIs(t, err, c.want, "%v", c)
		if err == nil {
			require.NoError(t, conn.Close(t.Context()))
		}
	}
}
