package sqlite

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

const engine = "sqlite"

// Timestamps are UTC strings with millisecond precision, which sort chronologically. SQLite's 'now' is constant within
// a statement.
const (
	now = `strftime('%Y-%m-%d %H:%M:%f', 'now')`
	// columns selects a lease. It tolerates NULLs and values of any type, which another program may have written.
	columns = `CAST(COALESCE(id, '') AS TEXT), CASE typeof(token) WHEN 'integer' THEN token ELSE 0 END,
	CAST(substr(COALESCE(locked_by, ''), 1, ` + sqldb.LongestValue + `) AS TEXT),
	COALESCE(CAST((julianday(locked_at) - 2440587.5) * 86400000000 AS INTEGER), 0),
	COALESCE(CAST((julianday(expires_at) - julianday('now')) * 86400000000 AS INTEGER), 250000000000000000)`
	// clockToken is the lower bound of a new token, so that tokens keep increasing after rows or the file are lost. It
	// is in microseconds, although SQLite's clock has millisecond resolution.
	clockToken = `(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) * 1000)`
	// nextToken is the token for a row's next holder. If there is no larger token, abs raises an overflow error.
	nextToken = `CASE WHEN typeof(l.token) <> 'integer' THEN excluded.token
		WHEN l.token < 9223372036854775807 THEN max(l.token + 1, excluded.token) ELSE abs(-9223372036854775807 - 1) END`
)

// nowPlus returns an expression for the current time plus the given parameter, in microseconds.
func nowPlus(parameter string) string {
	return `strftime('%Y-%m-%d %H:%M:%f', 'now', printf('+%.3f seconds', ` + parameter + ` / 1000000.0))`
}

// extended returns an expression for the later of a row's expiry and the given time. It ignores a malformed expiry.
func extended(expiry, until string) string {
	return fmt.Sprintf("CASE WHEN %[1]s > %[2]s AND julianday(%[1]s) IS NOT NULL THEN %[1]s ELSE %[2]s END", expiry, until)
}

// dialect returns the dialect for SQLite 3.35 or later.
func dialect() sqldb.Dialect {
	return sqldb.Dialect{
		Engine:        engine,
		DDL:           ddl,
		Held:          held,
		Prepare:       prepare,
		Acquire:       func(table string) string { return fmt.Sprintf("SELECT %s FROM %s WHERE name = ?", columns, table) },
		Renew:         renew,
		Rewind:        rewind,
		FromNow:       nowPlus,
		NeverShortens: true,
		Release:       release,
		Reassign:      reassign,
		Queried:       true,
		Get:           func(table string) string { return list(table, "name = ?") },
		List:          func(table string) string { return list(table, "substr(name, 1, length(?1)) = ?1") },
		Guard:         guard,
		GuardEntry:    guardEntry,
		HeldIndex:     heldIndex,
		HeldIndexed:   heldIndexed,
		Prunable:      prunable,
		Delete:        deleteUnused,
		Trigger:       trigger,
		SingleWriter:  true,
		Classify:      classify,
		Blockers:      blockers,
	}
}

func ddl(table string) []string {
	return []string{fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (
	name       TEXT PRIMARY KEY,
	id         TEXT    NOT NULL, -- lease ID, or '' after a release
	token      INTEGER NOT NULL, -- fencing token
	locked_by  TEXT    NOT NULL, -- owner, as JSON
	locked_at  TEXT    NOT NULL, -- UTC
	expires_at TEXT    NOT NULL  -- UTC
)`, table)}
}

// splitTable returns the schema of a table, including the dot, and its name. The schema is empty if there is none.
func splitTable(table string) (schema, name string) {
	dot := strings.Index(table, ".")
	return table[:dot+1], table[dot+1:]
}

func heldIndex(table string) []string {
	_, name := splitTable(table)
	return []string{fmt.Sprintf("CREATE INDEX IF NOT EXISTS %s_held ON %s (name) WHERE id <> ''", table, name)}
}

func heldIndexed(table string) string {
	schema, name := splitTable(table)
	return fmt.Sprintf("SELECT 1 FROM %ssqlite_master WHERE type = 'index' AND name = '%s_held' COLLATE NOCASE", schema, name)
}

// unusedRow is the condition of Dialect.Prunable.
const unusedRow = `(expires_at < strftime('%Y-%m-%d %H:%M:%f', 'now', printf('-%.3f seconds', ?1 / 1000000.0)) AND token < ` + clockToken + ` - ?1)`

// prunable implements Dialect.Prunable. It skips names that another program stored as blobs, which sort after any cursor.
func prunable(table string) string {
	return fmt.Sprintf("SELECT name, %s IS TRUE, 0 FROM %s WHERE name > ?2 AND typeof(name) = 'text' ORDER BY name LIMIT ?3", unusedRow, table)
}

func deleteUnused(table string, n int) string {
	return fmt.Sprintf("DELETE FROM %s WHERE %s AND name IN (?%s)", table, unusedRow, strings.Repeat(", ?", n-1))
}

func trigger(table string) []string {
	_, name := splitTable(table)
	return []string{fmt.Sprintf(`CREATE TRIGGER IF NOT EXISTS %[1]s_first_token AFTER INSERT ON %[2]s WHEN NEW.token = 1
BEGIN UPDATE %[2]s SET token = %[3]s WHERE name = NEW.name; END`, table, name, clockToken)}
}

func held(table string) string {
	return fmt.Sprintf("SELECT 1 FROM %s WHERE name = ? AND id NOT IN ('', ?) AND (expires_at <= %s) IS NOT TRUE", table, now)
}

func prepare(table string) string {
	return strings.NewReplacer("{table}", table, "{now}", now, "{later}", nowPlus("?4"), "{next}", nextToken).Replace(
		`INSERT INTO {table} AS l (name, id, token, locked_by, locked_at, expires_at)
VALUES (?1, ?2, ` + clockToken + `, ?3, {now}, {later})
ON CONFLICT (name) DO UPDATE SET
	id = excluded.id,
	token = CASE WHEN l.id = excluded.id AND typeof(l.token) = 'integer' AND l.token > 0 THEN l.token ELSE {next} END,
	locked_by = CASE WHEN l.id = excluded.id THEN l.locked_by ELSE excluded.locked_by END,
	locked_at = CASE WHEN l.id = excluded.id THEN l.locked_at ELSE {now} END,
	expires_at = CASE WHEN l.id = excluded.id THEN ` + extended("l.expires_at", "{later}") + ` ELSE {later} END
WHERE l.id = excluded.id OR l.id = '' OR l.id IS NULL OR l.expires_at <= {now}`)
}

// renew returns the renewal statement. A delayed renewal does not overwrite a newer value; see driver.Supersedes.
func renew(table string) string {
	return fmt.Sprintf(`UPDATE %s SET expires_at = %s,
	locked_by = CASE WHEN instr(locked_by, '`+driver.RevisionPrefix+`') = 1 AND locked_by > ?2 THEN locked_by ELSE ?2 END
WHERE name = ?3 AND id = ?4 AND token = ?5 RETURNING 1`, table, extended("expires_at", nowPlus("?1")))
}

func rewind(table, expiry string) string {
	return fmt.Sprintf("UPDATE %s SET expires_at = %s WHERE locked_by = ? AND name = ? AND id = ? AND token = ? RETURNING 1", table, expiry)
}

func reassign(table string) string {
	return fmt.Sprintf("UPDATE %s SET id = ? WHERE name = ? AND id = ? AND token = ? RETURNING 1", table)
}

func release(table string) string {
	return fmt.Sprintf(`UPDATE %s SET id = '', locked_by = '', expires_at = %s
WHERE name = ?1 AND id = ?2 AND (?3 = 0 OR token = ?3) RETURNING 1`, table, now)
}

func list(table, where string) string {
	return fmt.Sprintf(`SELECT name, %s FROM %s WHERE %s AND id <> '' AND (expires_at <= %s) IS NOT TRUE`, columns, table, where, now)
}

// guard returns a no-op update, which makes the transaction acquire the file's write lock.
func guard(table string) string {
	return fmt.Sprintf(`UPDATE %s SET token = token WHERE name = ? AND id = ? AND token = ? RETURNING 1`, table)
}

// guardEntry is like guard, for a hold in a queue.
func guardEntry(table string) string {
	return fmt.Sprintf(`UPDATE %[1]s SET token = token
WHERE name = ? AND id = (SELECT lease FROM %[1]s_entries WHERE session = ? AND id = ? AND lease <> '') RETURNING 1`, table)
}

const blockers = "any write transaction or VACUUM in the same file blocks it: keep locks in a separate file"

// SQLite's result codes. An extended code has its primary code in the low byte.
const (
	codeBusy              = 5
	codeReadOnly          = 8
	codeReadOnlyDirectory = codeReadOnly | 6<<8
	codeFull              = 13
)

// resultCode returns the extended result code of an error from SQLite, or 0.
func resultCode(err error) int {
	if coded := interface{ Code() int }(nil); errors.As(err, &coded) {
		return coded.Code()
	}
	return 0
}

var errLastToken = fmt.Errorf("%w: the fencing token in the lock's row has reached its maximum: delete that row", recipes.ErrInvalid)

func classify(err error) error {
	switch code := resultCode(err); {
	case code == codeReadOnly, code == codeReadOnlyDirectory: // the other extended codes can be temporary
		return reach.Denied(err, fmt.Sprintf("%v: locking requires write permission on the file and its directory", err))
	case code&0xff == codeBusy:
		return fmt.Errorf("the write was blocked (%s): %w", blockers, err)
	}
	switch text := err.Error(); {
	case strings.Contains(text, "no such table"):
		return noStoreError(fmt.Sprintf("%v: %v: %s", recipes.ErrInvalid, err, errdetail.MigrateTable), recipes.ErrInvalid, err)
	case strings.Contains(text, "ON CONFLICT clause does not match"):
		return fmt.Errorf("%w: %w: the lock table needs a primary key on the column name", recipes.ErrInvalid, err)
	case strings.Contains(text, "no such column"):
		return fmt.Errorf("%w: %w: the table is not a lock table: set table= (Options.Table) to a different name, and Dial or Migrate will create it",
			recipes.ErrInvalid, err)
	}
	if strings.Contains(err.Error(), "integer overflow") {
		return errLastToken
	}
	return nil
}

// noStoreError returns an error that matches both kind and recipes.ErrNoStore.
func noStoreError(text string, kind, err error) error {
	return &reach.Error{Text: text, Kind: kind, Cause: fmt.Errorf("%w: %w", recipes.ErrNoStore, err)}
}
