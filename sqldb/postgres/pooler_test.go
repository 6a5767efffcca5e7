package postgres_test

import (
	"database/sql"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestPoolerErrorsSuggestTheParameter(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	pooled := pgbouncer.Start(t, server, "default_pool_size = 1").URL(server.Database(t))
	requireAdvice := func(err error) {
		t.Helper()
		require.Error(t, err)
		require.Equal(t, 1, strings.Count(err.Error(), "add pgbouncer=true"), err.Error())
	}
	dial(t, pooled+"&pgbouncer=true") // creates the lock table, with a statement that the history also uses
	client, err := postgres.DialLeases(t.Context(), pooled, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	_, err = client.Inspect(t.Context(), "x")
	require.NoError(t, err)
	history, err := recordurl.Open(t.Context(), pooled, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = history.Close() })
	_, err = history.Stats(t.Context(), record.Query{})
	require.NoError(t, err)

	// The only server session already has the statements of the first clients.
	_, err = postgres.DialLeases(t.Context(), pooled, nil)
	requireAdvice(err)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	_, err = recordurl.Open(t.Context(), pooled, nil)
	requireAdvice(err)
	fixed, err := postgres.DialLeases(t.Context(), pooled+"&pgbouncer=true", nil)
	require.NoError(t, err)
	require.NoError(t, fixed.Close())

	// Now it lacks them, as another session would.
	db, err := sql.Open("pgx", pooled)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.ExecContext(t.Context(), "DEALLOCATE ALL")
	require.NoError(t, err)
	_, err = client.Inspect(t.Context(), "x")
	requireAdvice(err)
	_, err = history.Stats(t.Context(), record.Query{})
	requireAdvice(err)
}

func TestPoolerLoginErrors(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	direct := server.Database(t)
	db, err := sql.Open("pgx", direct)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.ExecContext(t.Context(), "CREATE USER ann SUPERUSER PASSWORD 'right'")
	require.NoError(t, err)
	u, err := url.Parse(direct)
	require.NoError(t, err)
	pooler := pgbouncer.Start(t, server, "auth_type = hba", "auth_hba_file = "+poolerRules(t))
	for _, test := range []struct {
		user, database string
		want           error
		text           string
	}{
		{"ann:right", u.Path, nil, ""},
		{"ann:wrong", u.Path, recipes.ErrDenied, `wrong password for user "ann"`},
		{"bob:wrong", u.Path, recipes.ErrDenied, `wrong password for user "bob"`},
		{"postgres", "/missing", recipes.ErrInvalid, "create the database"},
	} {
		address := "postgres://" + test.user + "@" + pooler.Addr() + test.database + "?pgbouncer=true"
		client, lockErr := postgres.DialLeases(t.Context(), address, nil)
		history, historyErr := recordurl.Open(t.Context(), address, nil)
		if test.want == nil {
			require.NoError(t, lockErr)
			require.NoError(t, historyErr)
			require.NoError(t, client.Close())
			require.NoError(t, history.Close())
			continue
		}
		for _, err := range []error{lockErr, historyErr} {
			assert.ErrorIs(t, err, test.want, test.user)
			assert.NotErrorIs(t, err, recipes.ErrUnavailable, test.user)
			assert.ErrorContains(t, err, test.text)
		}
	}
}

// poolerRules returns the path of an HBA file that requires a password from every user except postgres.
func poolerRules(t *testing.T) string {
	return testserver.NewHome(t, "postgres").Write(t, "hba.conf", "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
}
