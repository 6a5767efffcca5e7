// Package operations tests the recipes against what operators do to a database: dumps and restores, failovers, full
// disks, restricted roles and schema upgrades. Each scenario runs on every store to which it applies.
//
// Filling a disk requires permission to mount a tmpfs. On Oracle's MySQL, the tests need 8.0.29 or later.
package operations_test

import (
	"context"
	"database/sql"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/worktree"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// A database is an empty backend, with the operations that its store supports. The others are zero.
type database struct {
	url, addr string
	admin     *sql.DB

	// dump returns a function that restores the dump in place. dumpTables restores only tables, into a new database.
	dump       func() (restore func())
	dumpTables func() (url string)
	// dumpScript returns a script that drops and restores everything, split after it has created the empty table of entries.
	dumpScript func() (start, finish string)
	// replica starts a replica. promote waits until it has caught up, and leaves the old primary running.
	replica func() (addr string, promote func())
	// limit moves the database to a small disk. It is called before the first use. fill takes the remaining space.
	limit func() (fill func() (free func()))
	// role creates a user with the privileges of a lease client, or with those for every recipe but not for DDL.
	role func(name string, everyRecipe bool) (url string)
	// stepBack imitates a clock that is set back by an hour, for a database with the given lock.
	stepBack func(lock string)
	// expiresLate reports whether that lock or any session has more than a minute left.
	expiresLate func(lock string) bool
	// shell runs a script in the database's own client.
	shell func(script string)
	// connections is a query for the number of connections of the user "busy".
	connections string

	cli, releasedCLI string
}

// The commits that introduced each released version of the schema.
const (
	firstSchemaRelease  = "1f72a4b6" // v0.0.3
	secondSchemaRelease = "28c0d92a" // v0.1.0
)

func TestOperations(t *testing.T) {
	tier.Long(t)
	worktree.Track(t)
	cli, releasedCLI, secondCLI := buildCLI(t, checkout), buildRelease(t, firstSchemaRelease), buildRelease(t, secondSchemaRelease)
	t.Parallel()
	const all, servers, withSQL, sqlServers = "PostgreSQL MySQL SQLite Redis", "PostgreSQL MySQL Redis", "PostgreSQL MySQL SQLite", "PostgreSQL MySQL"
	scenarios := map[string]struct {
		stores string
		run    func(*testing.T, database)
	}{
		"Restore":        {all, testRestore},
		"RestoreInPlace": {sqlServers, testRestoreInPlace},
		"DroppedTables":  {sqlServers, testDroppedTables},
		"MissingTable":   {sqlServers, testOneMissingTable},
		"EmptiedTables":  {"MySQL", testEmptiedTables},
		"RestoredCopy":   {"MySQL", testRestoredCopy},
		"RestoredGrants": {"MySQL", testRestoredGrants},
		"RenamedSchema":  {"PostgreSQL", testRenamedSchema},
		"SecondTable":    {"PostgreSQL", testScriptWithOtherSchemas},
		"PartialRestore": {withSQL, testPartialRestore},
		"Failover":       {servers, testFailover},
		"BrokenWaiter":   {servers, testFailoverAfterBreak},
		"LossInOutage":   {servers, testLossInOutage},
		"LossInRestore":  {"Redis", testLossInRestore},
		"RepeatedWrite":  {"PostgreSQL", testRepeatedWrite},
		"FullStore":      {all, testFullStore},
		"SecondRole":     {servers, testSecondRole},
		"Upgrade":        {all, testUpgrade},
		"PrintedUpgrade": {sqlServers, testPrintedUpgrade},
		"SecondSchema":   {"PostgreSQL", func(t *testing.T, d database) { d.releasedCLI = secondCLI; testSecondSchema(t, d) }},
		"AdminUpgrade":   {"PostgreSQL", testUpgradeByAdministrator},
		"LostFunction":   {"PostgreSQL", testOneMissingFunction},
		"ClockSetBack":   {all, testClockSetBack},
		"Connections":    {sqlServers, testConnections},
		"CanceledCalls":  {sqlServers, testCanceledCalls},
		"ReleasedRows":   {withSQL, testReleasedRows},
		"BlockedRenewal": {sqlServers, testBlockedRenewal},
		"Latin1":         {"PostgreSQL", testLatin1},
	}
	for store, start := range map[string]func(*testing.T) func(*testing.T) database{
		"PostgreSQL": startPostgreSQL, "MySQL": startMySQL, "SQLite": startSQLite, "Redis": startRedis,
	} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			create := start(t)
			for name, scenario := range scenarios {
				if slices.Contains(strings.Fields(scenario.stores), store) {
					t.Run(name, func(t *testing.T) {
						t.Parallel()
						d := create(t)
						d.cli, d.releasedCLI = cli, releasedCLI
						scenario.run(t, d)
					})
				}
			}
		})
	}
}

const checkout = "../../.."

func buildCLI(t *testing.T, tree string) string {
	program := filepath.Join(t.TempDir(), "lockctl")
	command(t, "", "go", "-C", tree, "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "./cmd/lockctl")
	return program
}

func buildRelease(t *testing.T, commit string) string {
	tree, err := exec.Command("sh", checkout+"/tools/checkout.sh", commit).Output()
	if err != nil {
		tier.Missing(t, fmt.Errorf("the released commit %s is unavailable: %w", commit, err))
	}
	return buildCLI(t, strings.TrimSpace(string(tree)))
}

// command runs a program, and returns its standard output.
func command(t *testing.T, input, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s %v: %s", program, args, &stderr)
	return string(out)
}

// lockctl checks the exit code of a command, and returns all of its output.
func lockctl(t *testing.T, program, url string, code int, args string) string {
	t.Helper()
	cmd := exec.CommandContext(testwait.Context(t), program, append([]string{"--backend", url}, strings.Fields(args)...)...)
	out, err := cmd.CombinedOutput()
	require.Equal(t, code, cmd.ProcessState.ExitCode(), "%s: %v: %s", args, err, out)
	return string(out)
}

// A client is a full client with its warnings.
type client struct {
	*recipes.Client
	warnings chan string
}

func dial(t *testing.T, url string, ttl time.Duration) client {
	t.Helper()
	c := client{warnings: make(chan string, 100)}
	o := sqldb.Options{Warn: func(problem string) { c.warnings <- problem }, Lease: recipes.LeaseOptions{TTL: ttl}}
	o.Lease.Client.ConnectTimeout = testwait.Timeout / 2
	o.Lease.Client.Trace = &recipes.Trace{Warned: func(_ context.Context, err error) { o.Warn(err.Error()) }}
	var err error
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres":
		c.Client, err = postgres.Dial(t.Context(), url, &postgres.Options{Options: o})
	case "mysql":
		c.Client, err = mysql.Dial(t.Context(), url, &o)
	case "sqlite":
		c.Client, err = sqlite.Dial(t.Context(), url, &o)
	default:
		c.Client, err = redis.Dial(t.Context(), url, &redis.Options{Lease: o.Lease})
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() }) // some clients are cut off
	return c
}

func leaseClient(t *testing.T, url string, ttl time.Duration) *recipes.LeaseClient {
	t.Helper()
	o := sqldb.Options{Lease: recipes.LeaseOptions{TTL: ttl, Client: recipes.ClientOptions{ConnectTimeout: testwait.Timeout}}}
	var c *recipes.LeaseClient
	var err error
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres":
		c, err = postgres.DialLeases(t.Context(), url, &postgres.Options{Options: o})
	case "mysql":
		c, err = mysql.DialLeases(t.Context(), url, &o)
	case "sqlite":
		c, err = sqlite.DialLeases(t.Context(), url, &o)
	default:
		c, err = redis.DialLeases(t.Context(), url, &redis.Options{Lease: o.Lease})
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() }) // a standby may have stopped first
	return c
}

func leaseMutex(t *testing.T, url, name string, ttl time.Duration) *recipes.LeaseMutex {
	t.Helper()
	m, err := leaseClient(t, url, ttl).Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func (c client) mutex(t *testing.T, name string) *recipes.Mutex {
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func (c client) queue(t *testing.T) *recipes.Queue[string] {
	q, err := recipes.NewQueue[string](c.Client, "mail", nil)
	require.NoError(t, err)
	return q
}

func (c client) put(t *testing.T, id string) {
	t.Helper()
	_, err := c.queue(t).Put(testwait.Context(t), id, &recipes.PutOptions{ID: id})
	require.NoError(t, err)
}

func (c client) freeze(t *testing.T) {
	_, err := c.Freeze(testwait.Context(t), "deploy", &recipes.FreezeOptions{Reason: "month end"})
	require.NoError(t, err)
}

func (d database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := d.admin.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}
}

func query[T any](t *testing.T, db *sql.DB, statement string) (result T) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(t.Context(), statement).Scan(&result), statement)
	return result
}

// link returns a proxy for the database, and the URL that leads through it.
func (d database) link(t *testing.T) (*faultlink.Link, string) {
	link, err := faultlink.New(d.addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return link, strings.Replace(d.url, d.addr, link.Addr(), 1)
}
