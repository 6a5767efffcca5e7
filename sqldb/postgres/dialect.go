// Package postgres provides distributed locks and the other recipes on PostgreSQL. [Dial] returns a client for
// every recipe, and [DialLeases] one for mutexes and elections. See package [sqldb] for the guarantees.
//
// Releases are announced with NOTIFY. To receive them, a client opens a dedicated LISTEN connection while it has
// waiters, and keeps it for 5 s afterward. That connection must not go through a transaction-mode pooler. [Dial]
// listens by default, whereas [Open] listens only if Options.ListenURL is set. Without a listener, waiters poll.
//
// The database user needs the SELECT, INSERT and UPDATE privileges on the table, and CREATE on the schema for
// [MigrateLeases]. Pruning also needs DELETE. docs/reference/permissions.md lists the privileges for the other recipes.
package postgres

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/pooler"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

const micros = " * INTERVAL '1 microsecond'"

// clockToken is the lower bound of a new token, so that tokens keep increasing after rows are lost or restored.
const clockToken = "(EXTRACT(EPOCH FROM clock_timestamp()) * 1000000)::bigint"

// epoch returns an expression for a column's Unix time in seconds. It clamps the result, because a row from another
// program can have a time that is infinite or cannot be encoded as JSON.
func epoch(column string) string {
	return "LEAST(GREATEST(EXTRACT(EPOCH FROM COALESCE(" + column + ", 'infinity')), 0), 253402300799)"
}

// columns selects a lease. It tolerates NULLs, which another program may have written.
var columns = `COALESCE(id, '') AS id, COALESCE(token, 0) AS token, LEFT(COALESCE(locked_by, ''), ` + sqldb.LongestValue + `) AS locked_by,
	(` + epoch("locked_at") + ` * 1000000)::bigint AS locked,
	((` + epoch("expires_at") + ` - EXTRACT(EPOCH FROM clock_timestamp())) * 1000000)::bigint AS left_for`

// dialect returns the dialect for PostgreSQL 12 or later. Its statements use clock_timestamp(), because now() is the
// time at which the transaction started.
func dialect() sqldb.Dialect {
	return sqldb.Dialect{
		Engine:        "postgres",
		DDL:           ddl,
		Verify:        verifyReplicated,
		Acquire:       acquire,
		Renew:         synchronously(renew),
		Rewind:        rewind,
		FromNow:       func(microseconds string) string { return "clock_timestamp() + " + microseconds + micros },
		NeverShortens: true,
		Release:       synchronously(release),
		Reassign:      synchronously(reassign),
		Queried:       true,
		Get:           func(table string) string { return list(table, "name = $1") },
		List:          func(table string) string { return list(table, "name >= $1 AND starts_with(name, $1)") + byName },
		Guard:         guard,
		GuardEntry:    guardEntry,
		Index:         index,
		Indexed:       indexed,
		HeldIndex:     heldIndex,
		HeldIndexed:   heldIndexed,
		Prunable:      prunable,
		Delete:        deleteUnused,
		Trigger:       trigger,
		ReadOnly:      readOnly,
		Conflict:      conflict,
		Classify:      classify,
		Blockers:      "LOCK TABLE, VACUUM FULL and CLUSTER block it: exclude the table, or keep locks in another database",
	}
}

func ddl(table string) []string {
	return []string{fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (
	name       text COLLATE "C" PRIMARY KEY,
	id         text        NOT NULL, -- lease ID, or '' after a release
	token      bigint      NOT NULL, -- fencing token
	locked_by  text        NOT NULL, -- owner, as JSON
	locked_at  timestamptz NOT NULL,
	expires_at timestamptz NOT NULL,
	UNIQUE (name, token) -- a guard (FOR KEY SHARE) then blocks takeovers but not renewals
)`, table)}
}

// index returns the statements that add the equivalent of the table's UNIQUE constraint. The short timeout keeps CREATE
// INDEX from waiting for a long write transaction, which would block all other clients in the meantime.
func index(table string) []string {
	return withTimeout("lock_timeout", fmt.Sprintf("CREATE UNIQUE INDEX IF NOT EXISTS %s_name_token_key ON %s (name, token)", unqualified(table), table))
}

// withTimeout returns a transaction that executes statements with the named timeout set to one second. A session setting
// would outlive the connection behind a pooler.
func withTimeout(setting string, statements ...string) []string {
	return slices.Concat([]string{"BEGIN", "SET LOCAL " + setting + " = '1s'"}, statements, []string{"COMMIT"})
}

func unqualified(table string) string { return table[strings.Index(table, ".")+1:] }

// heldIndexDDL returns the statement that indexes the unreleased rows. The index omits expires_at, so that renewals
// remain heap-only updates.
func heldIndexDDL(table string) string {
	return fmt.Sprintf("CREATE INDEX IF NOT EXISTS %s_held ON %s (name) WHERE id <> ''", unqualified(table), table)
}

// heldIndex returns the statements that add that index to a table in use. Building it blocks renewals, so the timeout
// covers the whole statement.
func heldIndex(table string) []string { return withTimeout("statement_timeout", heldIndexDDL(table)) }

// heldIndexed returns a query for that index under any name. It also selects a row for a view, which cannot have one.
func heldIndexed(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM pg_class c WHERE c.oid = to_regclass('%s') AND (c.relkind IN ('v', 'f') OR EXISTS (
	SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid AND pg_get_expr(indpred, indrelid) = '(id <> ''''::text)'))`, table)
}

// indexed returns a query for a unique index that makes the token a key column.
func indexed(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
WHERE i.indrelid = to_regclass('%s') AND a.attname = 'token' AND i.indisunique AND i.indisvalid AND i.indimmediate
	AND i.indpred IS NULL AND i.indexprs IS NULL`, table)
}

// plainAcquire returns a query that acquires the lease or selects its holder. The final SELECT reads a snapshot from
// before the statement, so it skips the caller's own lease, which another client may have just taken over.
func plainAcquire(table string) string {
	return strings.NewReplacer("{table}", table, "{columns}", columns).Replace(`WITH taken AS (
	INSERT INTO {table} AS l (name, id, token, locked_by, locked_at, expires_at)
	VALUES ($1, $2, ` + clockToken + `, $3, clock_timestamp(), clock_timestamp() + $4::bigint` + micros + `)
	ON CONFLICT (name) DO UPDATE SET
		id = excluded.id,
		token = CASE WHEN l.id = excluded.id AND l.token > 0 THEN l.token ELSE GREATEST(l.token + 1, excluded.token) END,
		locked_by = CASE WHEN l.id = excluded.id THEN l.locked_by ELSE excluded.locked_by END,
		locked_at = CASE WHEN l.id = excluded.id THEN l.locked_at ELSE clock_timestamp() END,
		expires_at = GREATEST(CASE WHEN l.id = excluded.id THEN l.expires_at END, clock_timestamp() + $4::bigint` + micros + `)
	WHERE l.id = excluded.id OR l.id = '' OR l.id IS NULL OR l.expires_at <= clock_timestamp()
	RETURNING {columns}
)
SELECT * FROM taken
UNION ALL
SELECT {columns} FROM {table} WHERE name = $1 AND id <> $2 AND NOT EXISTS (SELECT FROM taken)`)
}

// acquire is like plainAcquire, but a grant commits synchronously, and a refused attempt without waiting for the disk or a
// replica. Such an attempt changes nothing, but it locks the row, so the holder's release has to wait for its commit. The
// statement must run in its own transaction.
func acquire(table string) string {
	return strings.Replace(plainAcquire(table), "SELECT * FROM taken", "SELECT * FROM taken WHERE "+synchronous, 1) + `
	AND CASE WHEN NOT EXISTS (SELECT FROM taken) THEN set_config('synchronous_commit', 'off', true) = 'off' END`
}

// synchronously makes an UPDATE of one row commit synchronously.
func synchronously(update func(table string) string) func(table string) string {
	return func(table string) string {
		return strings.Replace(update(table), " RETURNING ", " AND "+synchronous+" RETURNING ", 1)
	}
}

// renew returns the renewal statement. A delayed renewal does not overwrite a newer value; see driver.Supersedes.
func renew(table string) string {
	return fmt.Sprintf(`UPDATE %s SET expires_at = GREATEST(expires_at, clock_timestamp() + $1::bigint`+micros+`),
	locked_by = CASE WHEN starts_with(locked_by, '`+driver.RevisionPrefix+`') AND locked_by COLLATE "C" > $2 THEN locked_by ELSE $2 END
WHERE name = $3 AND id = $4 AND token = $5 RETURNING 1`, table)
}

func rewind(table, expiry string) string {
	return fmt.Sprintf("UPDATE %s SET expires_at = %s WHERE locked_by = $1 AND name = $2 AND id = $3 AND token = $4 RETURNING 1", table, expiry)
}

func reassign(table string) string {
	return fmt.Sprintf("UPDATE %s SET id = $1 WHERE name = $2 AND id = $3 AND token = $4 RETURNING 1", table)
}

func release(table string) string {
	return fmt.Sprintf(`WITH released AS (
	UPDATE %s SET id = '', locked_by = '', expires_at = clock_timestamp()
	WHERE name = $1 AND id = $2 AND ($3::bigint = 0 OR token = $3::bigint) RETURNING name
)
SELECT pg_notify('%s', name) FROM released`, table, channel(table))
}

// maxChannelLength is PostgreSQL's limit for identifiers.
const maxChannelLength = 63

// channel returns the NOTIFY channel for a table's releases. Channels are local to a database.
func channel(table string) string {
	name := "locks_" + strings.ReplaceAll(table, ".", "_")
	if len(name) > maxChannelLength {
		name = fmt.Sprintf("locks_%x", sha256.Sum224([]byte(table)))
	}
	return name
}

// byName makes the planner prefer an index scan to a bitmap scan. Only the former marks the index entries of released
// locks as dead, so that later listings skip them without waiting for a vacuum.
const byName = " ORDER BY name"

// unusedRow is the condition of Dialect.Prunable.
const unusedRow = "(expires_at < clock_timestamp() - $1::bigint" + micros + " AND token < " + clockToken + " - $1::bigint)"

func prunable(table string) string {
	return fmt.Sprintf("SELECT name, %s IS TRUE, false FROM %s WHERE name > $2 ORDER BY name LIMIT $3::bigint", unusedRow, table)
}

// deleteUnused implements Dialect.Delete. It skips guarded rows, because waiting for one would keep the others locked.
func deleteUnused(table string, n int) string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("$", i+2)
	}
	return fmt.Sprintf(`DELETE FROM %[1]s WHERE name = ANY (ARRAY(
	SELECT name FROM %[1]s WHERE name IN (%[2]s) AND %[3]s FOR UPDATE SKIP LOCKED))`, table, strings.Join(names, ", "), unusedRow)
}

func trigger(table string) []string {
	return withTimeout("lock_timeout",
		fmt.Sprintf(`CREATE OR REPLACE FUNCTION %s_first_token() RETURNS trigger LANGUAGE plpgsql AS
'BEGIN NEW.token := %s; RETURN NEW; END'`, table, clockToken),
		fmt.Sprintf(`CREATE TRIGGER first_token BEFORE INSERT ON %[1]s FOR EACH ROW WHEN (NEW.token = 1)
EXECUTE FUNCTION %[1]s_first_token()`, table))
}

func list(table, where string) string {
	return fmt.Sprintf(`SELECT name, %s FROM %s WHERE %s AND id <> '' AND (expires_at <= clock_timestamp()) IS NOT TRUE`, columns, table, where)
}

// guard returns a query that locks the row's key. The key includes the token, which a takeover changes but a renewal
// does not. If the table lacks the index, the query locks the whole row.
func guard(table string) string {
	return strings.NewReplacer(
		"{row}", "SELECT 1 AS held FROM "+table+" WHERE name = $1 AND id = $2 AND token = $3",
		"{indexed}", "EXISTS ("+indexed(table)+")",
	).Replace(`WITH of_key AS ({row} AND {indexed} FOR KEY SHARE), of_row AS ({row} AND NOT {indexed} FOR UPDATE)
SELECT held FROM of_key UNION ALL SELECT held FROM of_row`)
}

// sqlState returns the error's SQLSTATE code, or "" if it has none.
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if !errors.As(err, &coded) {
		return ""
	}
	return coded.SQLState()
}

func readOnly(err error) bool { return sqlState(err) == "25006" }

// conflict reports whether err is a serialization failure or a deadlock.
func conflict(err error) bool { return sqlState(err) == "40001" || sqlState(err) == "40P01" }

// uniqueViolation is the SQLSTATE code for a duplicate key.
const uniqueViolation = "23505"

// wrongPassword is the SQLSTATE code for a wrong password or an unknown user.
const wrongPassword = "28P01"

// classify implements Dialect.Classify.
func classify(err error) error {
	invalid := func(advice string) error {
		return &reach.Error{Text: fmt.Sprintf("%v: %s: %s", recipes.ErrInvalid, serverMessage(err), advice), Kind: recipes.ErrInvalid, Cause: err}
	}
	code := sqlState(err)
	if code == "42P01" || code == "3D000" || code == "3F000" { // no such table, database or schema
		err = fmt.Errorf("%w: %w", recipes.ErrNoStore, err)
	}
	switch {
	case code == "42P01":
		return invalid(errdetail.MigrateTable)
	case code == "42703": // no such column
		return invalid("the table is not a lock table: set table= (Options.Table) to a different name, and Dial or Migrate will create it")
	case code == "42P10": // no key for ON CONFLICT
		return invalid("the lock table needs a primary key on the column name")
	case code == "3D000":
		return invalid("create the database, or specify a different one in the URL")
	case code == "3F000":
		return invalid("create the schema, or specify a different one, as in table=schema.locks")
	case code == "22003": // out of range
		return invalid("the fencing token in the lock's row has reached its maximum: delete that row")
	case code == "22021", code == "22P05": // a character that the encoding lacks
		return invalid("use only ASCII in the lock's name, remove client_encoding from the URL, or use a UTF8 database")
	case code == "42704", code == "22023": // settings in the URL
		return invalid("the server rejected a parameter in the URL")
	case code == "42501", strings.HasPrefix(code, "28"): // privilege, authorization
		return reach.Denied(err, serverMessage(err))
	case pooler.Caused(err): // not permanent: a retry may reach another session
		return pooler.Explain(err)
	}
	return nil
}

// serverMessage returns the server's error message without pgx's connection details.
func serverMessage(err error) string {
	if serverErr := (*pgconn.PgError)(nil); errors.As(err, &serverErr) {
		return serverErr.Message
	}
	return err.Error()
}
