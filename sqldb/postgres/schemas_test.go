package postgres_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// twoSchemas is a database in which the logins web and batch each own a schema and cannot access the other's.
type twoSchemas struct {
	*testing.T
	url string
}

func (s twoSchemas) urlFor(user string) string {
	return strings.Replace(s.url, "://postgres@", "://"+user+"@", 1)
}

func (s twoSchemas) open(user string) *sql.DB { return openDB(s, s.urlFor(user)) }

func (s twoSchemas) exec(user, statement string) {
	s.Helper()
	exec(s, s.open(user), statement)
}

// dial returns the client and its warnings.
func (s twoSchemas) dial(user, parameters string, existing bool) (c *recipes.LeaseClient, warnings string, err error) {
	o := sqldb.Options{Existing: existing, Warn: func(problem string) { warnings += problem }}
	if c, err = postgres.DialLeases(testwait.Context(s), s.urlFor(user)+parameters, &postgres.Options{Options: o}); err == nil {
		s.Cleanup(func() { require.NoError(s, c.Close()) })
	}
	return c, warnings, err
}

// mustDial dials and requires that there is no error or warning.
func (s twoSchemas) mustDial(user, parameters string) *recipes.LeaseClient {
	s.Helper()
	c, warnings, err := s.dial(user, parameters, false)
	require.NoError(s, err)
	require.Empty(s, warnings)
	return c
}

func (s twoSchemas) schemasWithTable(name string) (schemas string) {
	const query = "SELECT string_agg(schemaname, ' ' ORDER BY schemaname) FROM pg_tables WHERE tablename = $1"
	db := s.open("postgres")
	defer db.Close()
	require.NoError(s, db.QueryRow(query, name).Scan(&schemas))
	return schemas
}

func TestUnqualifiedTableInSeveralSchemas(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	twoSchemas{t, server.Database(t)}.exec("postgres", "CREATE ROLE web LOGIN; CREATE ROLE batch LOGIN")
	for name, test := range map[string]func(twoSchemas){
		"second table is refused": testSecondTableIsRefused, "simultaneous start": testSimultaneousStart, "existing tables": testExistingTables,
		"tenants": testTenants, "shared table is not shadowed": testSharedTableIsNotShadowed, "unrelated tables": testUnrelatedTables,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := twoSchemas{t, server.Database(t)}
			s.exec("postgres", "CREATE SCHEMA AUTHORIZATION web; CREATE SCHEMA AUTHORIZATION batch")
			test(s)
		})
	}
}

func testSecondTableIsRefused(s twoSchemas) {
	lock(s.T, s.mustDial("web", ""), "deploy")
	_, _, dialed := s.dial("batch", "", false)
	_, _, upper := s.dial("batch", "&table=Distributed_Locks", false)
	for _, err := range []error{dialed, upper, postgres.MigrateLeases(testwait.Context(s), s.open("batch"), nil)} {
		require.ErrorIs(s, err, recipes.ErrInvalid)
		require.ErrorContains(s, err, "table=web.distributed_locks")
		require.ErrorContains(s, err, "table=batch.distributed_locks")
	}
	require.Equal(s, "web", s.schemasWithTable("distributed_locks"))

	_, _, err := s.dial("batch", "", true)
	require.ErrorContains(s, err, "table=web.distributed_locks", "a read-only client learns the table's name too")

	_, _, err = s.dial("batch", "&table=web.distributed_locks", false)
	require.ErrorIs(s, err, recipes.ErrDenied)
	s.exec("web", "GRANT USAGE ON SCHEMA web TO batch; GRANT SELECT, INSERT, UPDATE ON distributed_locks TO batch")
	_, err = mutex(s, s.mustDial("batch", "&table=web.distributed_locks"), "deploy").TryLock(testwait.Context(s))
	require.ErrorIs(s, err, recipes.ErrHeld)
}

func testSimultaneousStart(s twoSchemas) {
	s.url += "&default_transaction_isolation=serializable" // a snapshot would predate the wait for the other login
	dbs := []*sql.DB{s.open("web"), s.open("batch")}
	for round := range 10 {
		o := &postgres.Options{Options: sqldb.Options{Table: fmt.Sprint("locks", round)}}
		errs := make([]error, len(dbs))
		var wg sync.WaitGroup
		for i, db := range dbs {
			wg.Go(func() { errs[i] = postgres.MigrateLeases(testwait.Context(s), db, o) })
		}
		wg.Wait()
		winner, loser := "web", 1
		if errs[0] != nil {
			winner, loser = "batch", 0
		}
		require.NoError(s, errs[1-loser])
		require.ErrorIs(s, errs[loser], recipes.ErrInvalid)
		require.Equal(s, winner, s.schemasWithTable(o.Table))
	}
}

func testExistingTables(s twoSchemas) {
	for _, user := range []string{"web", "batch"} {
		s.exec(user, postgres.DDL("distributed_locks"))
	}
	for _, user := range []string{"web", "batch"} {
		ctx := testwait.Context(s)
		_, _, dialed := s.dial(user, "", false)
		leases, err := postgres.OpenLeases(s.open(user), nil)
		require.NoError(s, err)
		_, leased := mutex(s, leases, "deploy").TryLock(ctx)
		full, err := postgres.Open(s.open(user), nil)
		require.NoError(s, err)
		for _, err := range []error{dialed, leased, full.Connect(ctx), postgres.Migrate(ctx, s.open(user), nil)} {
			require.ErrorIs(s, err, recipes.ErrInvalid)
			require.Regexp(s, `to share locks, stop [^;]* set table=batch\.distributed_locks in every`, err, "both logins get the same advice")
			require.ErrorContains(s, err, "separate, set table="+user+".distributed_locks")
		}
		require.NoError(s, errors.Join(leases.Close(), full.Close()))
		s.mustDial(user, "&table="+user+".distributed_locks")
	}
}

func testTenants(s twoSchemas) {
	lock(s.T, s.mustDial("web", ""), "deploy")
	lock(s.T, s.mustDial("batch", "&table=batch.distributed_locks"), "deploy")
	s.exec("postgres", `CREATE SCHEMA "Tenant 3"`)
	lock(s.T, s.mustDial("postgres", "&search_path=%22Tenant%203%22"), "deploy")
	require.Equal(s, "Tenant 3 batch web", s.schemasWithTable("distributed_locks"))
}

// testSharedTableIsNotShadowed puts the table in public, which follows the login's own schema in the default
// search_path.
func testSharedTableIsNotShadowed(s twoSchemas) {
	s.mustDial("postgres", "")
	s.exec("postgres", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO web")
	require.NoError(s, postgres.MigrateLeases(testwait.Context(s), s.open("web"), nil))
	s.mustDial("web", "")
	_, _, err := s.dial("batch", "", false)
	require.ErrorIs(s, err, recipes.ErrDenied)
	require.Equal(s, "public", s.schemasWithTable("distributed_locks"))
}

// testUnrelatedTables checks that another library's table of the same name, or a view of the lock table, causes no
// error.
func testUnrelatedTables(s twoSchemas) {
	s.exec("postgres", "CREATE SCHEMA other; CREATE TABLE other.distributed_locks (key text, owner text)")
	s.mustDial("web", "")
	s.exec("postgres", "CREATE VIEW batch.distributed_locks AS SELECT * FROM web.distributed_locks; GRANT ALL ON batch.distributed_locks TO batch")
	s.mustDial("batch", "")
	s.mustDial("web", "")
}

func TestConvertedNameIsRefused(t *testing.T) {
	t.Parallel()
	s := twoSchemas{t, pgserver.Start(t).Database(t)}
	converting := s.mustDial("postgres", "&client_encoding=LATIN1")
	lock(t, converting, "ascii")
	lock(t, s.mustDial("postgres", ""), "café")
	_, err := mutex(t, converting, "café").TryLock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "set client_encoding=UTF8")
}
