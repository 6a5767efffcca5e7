package shell_test

import (
	"database/sql"
	"errors"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
)

func TestShell(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	for name, test := range map[string]func(t *testing.T, url string, db *sql.DB){"Write": testWrite, "Docs": testDocs} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := server.Database(t)
			db, err := sql.Open("pgx", url)
			require.NoError(t, err)
			defer db.Close()
			test(t, url, db)
		})
	}
}

// run runs a command with a token in its environment.
func run(t *testing.T, cmd *exec.Cmd, token string, env ...string) (code int, output string) {
	t.Helper()
	cmd.Env = append(append(os.Environ(), "LOCKCTL_TOKEN="+token), env...)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func testWrite(t *testing.T, url string, db *sql.DB) {
	_, err := db.Exec(row.Schema)
	require.NoError(t, err)
	write := func(value, token string) (code int, output string) {
		return run(t, exec.Command("./write.sh", "daily", value), token, "DATABASE_URL="+url)
	}
	for _, token := range []string{"9", "9", "9223372036854775807"} {
		code, output := write("it's "+token, token)
		require.Zero(t, code, output)
		require.Empty(t, output)
	}
	code, output := write("former holder", "9223372036854775806")
	require.Equal(t, 1, code)
	require.Contains(t, output, row.ErrStale.Error())
	code, output = write("nonsense", "1; DROP TABLE report")
	require.NotZero(t, code)
	require.Contains(t, output, "invalid input syntax for type bigint")

	var value string
	require.NoError(t, db.QueryRow(`SELECT value FROM report WHERE name = 'daily'`).Scan(&value))
	require.Equal(t, "it's 9223372036854775807", value)
}

// testDocs runs the fenced write from docs/reference/cli.md. That command passes its statement on standard input,
// because psql -c does not interpolate variables.
func testDocs(t *testing.T, database string, db *sql.DB) {
	_, err := db.Exec(`CREATE TABLE job (name text, state text, token bigint); INSERT INTO job VALUES ('invoices', 'new', 5)`)
	require.NoError(t, err)
	page, err := os.ReadFile("../../../docs/reference/cli.md")
	require.NoError(t, err)
	_, command, found := strings.Cut(string(page), "lockctl hold jobs/invoices -- ")
	require.True(t, found)
	command, _, _ = strings.Cut(command, "```")
	u, err := url.Parse(database)
	require.NoError(t, err)
	write := func(token string) {
		code, output := run(t, exec.Command("sh", "-c", command), token, "PGHOST="+u.Hostname(), "PGPORT="+u.Port(),
			"PGUSER="+u.User.Username(), "PGDATABASE="+strings.Trim(u.Path, "/"))
		require.Zero(t, code, output)
	}
	state := func() (s string) {
		require.NoError(t, db.QueryRow(`SELECT state || ' ' || token FROM job`).Scan(&s))
		return s
	}
	write("4")
	require.Equal(t, "new 5", state())
	write("6")
	require.Equal(t, "done 6", state())
}
