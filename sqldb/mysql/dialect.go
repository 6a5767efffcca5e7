package mysql

import (
	"errors"
	"fmt"
	"strings"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// columns selects a lease. It tolerates NULLs and zero dates, which another program may have written.
const columns = `COALESCE(id, LEFT('-', 0)), COALESCE(token, 0), LEFT(COALESCE(locked_by, LEFT('-', 0)), ` + sqldb.LongestValue + `),
	COALESCE(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', locked_at), 0),
	COALESCE(TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), expires_at), 250000000000000000)`

// dialect returns the dialect for MySQL and MariaDB.
func dialect() sqldb.Dialect {
	return sqldb.Dialect{
		Engine:        "mysql",
		DDL:           ddl,
		Prepare:       prepare,
		Take:          take,
		Acquire:       acquire,
		Renew:         renew,
		Rewind:        rewind,
		FromNow:       func(n string) string { return "DATE_ADD(UTC_TIMESTAMP(6), INTERVAL " + n + " MICROSECOND)" },
		NeverShortens: true,
		Release:       release,
		Reassign:      reassign,
		Get:           func(table string) string { return list(table, "name = ?") },
		List:          func(table string) string { return list(table, "COALESCE(INSTR(name, ?), 1) = 1") }, // '' can arrive as NULL
		Guard:         guard,
		GuardEntry:    guardEntry,
		Index:         addKey(holderKey),
		Indexed:       hasKey("holder"),
		HeldIndex:     addKey(heldKey),
		HeldIndexed:   hasKey("held"),
		Prunable:      prunable,
		Delete:        deleteUnused,
		Trigger:       trigger,
		ManualTrigger: true,
		ReadOnly:      readOnly,
		Conflict:      conflict,
		Classify:      classify,
		Blockers:      "mysqldump, LOCK TABLES and FLUSH TABLES WITH READ LOCK block it: dump with --single-transaction, or keep locks on another server",
	}
}

func ddl(table string) []string {
	return []string{fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (
	name       VARBINARY(512) PRIMARY KEY,
	id         VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, -- lease ID, or '' after a release
	token      BIGINT NOT NULL, -- fencing token
	locked_by  MEDIUMTEXT CHARACTER SET utf8mb4 NOT NULL, -- owner, as JSON
	locked_at  DATETIME(6) NOT NULL, -- UTC
	expires_at DATETIME(6) NOT NULL, -- UTC
	KEY held (id), -- listing skips released rows
	KEY holder (name, token, id) -- Guard locks only this index, so it does not block renewals
) ENGINE=InnoDB`, table)}
}

// The indexes that older tables lack.
const (
	holderKey = "holder (name, token, id)"
	heldKey   = "held (id)"
)

// briefLockWait keeps a schema change from waiting for a long transaction, which would block all other clients in the
// meantime.
const briefLockWait = "SET SESSION lock_wait_timeout = 1"

// addKey returns the statements that add an index.
func addKey(definition string) func(table string) []string {
	return func(table string) []string {
		return []string{briefLockWait, fmt.Sprintf("ALTER TABLE %s ADD KEY %s", table, definition)}
	}
}

// hasKey returns a query for the named index.
func hasKey(key string) func(table string) string {
	return func(table string) string {
		return fmt.Sprintf("SELECT 1 FROM information_schema.statistics\nWHERE %s AND index_name = '%s' LIMIT 1", isTable(table), key)
	}
}

// isTable returns the condition that selects a table in information_schema.
func isTable(table string) string {
	schema, name := "DATABASE()", table
	if before, after, qualified := strings.Cut(table, "."); qualified {
		schema, name = "'"+before+"'", after
	}
	return fmt.Sprintf("table_schema = %s AND table_name = '%s'", schema, name)
}

// emptyString is an empty string in every sql_mode. With EMPTY_STRING_IS_NULL, an empty literal is NULL.
const emptyString = `LEFT('-', 0)`

// clockToken is the lower bound of a new token, so that tokens keep increasing after rows are lost or restored.
const clockToken = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`

// take returns the statement that acquires a free row. It never reads a column after assigning it, because sql_mode
// determines whether such a read sees the old value or the new one.
func take(table string) string {
	return fmt.Sprintf(`UPDATE %s SET token = GREATEST(COALESCE(token, 0) + 1, `+clockToken+`), locked_at = UTC_TIMESTAMP(6), locked_by = ?, id = ?,
	expires_at = DATE_ADD(UTC_TIMESTAMP(6), INTERVAL ? MICROSECOND)
WHERE name = ? AND (id = `+emptyString+` OR id IS NULL OR expires_at <= UTC_TIMESTAMP(6))`, table)
}

// minExpiry is the lower bound of a renewed lease's expiry. UTC_TIMESTAMP is the time at which a statement started, so
// a blocked renewal could otherwise shorten a lease that a later one has extended. The extra microsecond makes the row
// count as changed.
const minExpiry = `COALESCE(expires_at + INTERVAL 1 MICROSECOND, UTC_TIMESTAMP(6))`

func prepare(table string) string {
	return fmt.Sprintf(`INSERT INTO %s (name, id, token, locked_by, locked_at, expires_at)
VALUES (?, ?, `+clockToken+`, ?, UTC_TIMESTAMP(6), DATE_ADD(UTC_TIMESTAMP(6), INTERVAL ? MICROSECOND))
ON DUPLICATE KEY UPDATE expires_at = IF(id = VALUES(id), GREATEST(`+minExpiry+`, VALUES(expires_at)), expires_at)`, table)
}

// acquire returns the query that reads the result of an acquisition. FOR UPDATE makes read/write-splitting proxies send
// it to the primary, because a replica may not have seen the new holder yet.
func acquire(table string) string {
	return fmt.Sprintf("SELECT %s FROM %s WHERE name = ? FOR UPDATE", columns, table)
}

// renew returns the renewal statement. A delayed renewal does not overwrite a newer value; see driver.Supersedes.
func renew(table string) string {
	return fmt.Sprintf(`UPDATE %s SET expires_at = GREATEST(`+minExpiry+`, DATE_ADD(UTC_TIMESTAMP(6), INTERVAL ? MICROSECOND)),
	locked_by = GREATEST(IF(INSTR(locked_by, '`+driver.RevisionPrefix+`') = 1, locked_by, `+emptyString+`), ?)
WHERE name = ? AND id = ? AND token = ?`, table)
}

func rewind(table, expiry string) string {
	return fmt.Sprintf("UPDATE %s SET expires_at = %s WHERE locked_by = ? AND name = ? AND id = ? AND token = ?", table, expiry)
}

func reassign(table string) string {
	return fmt.Sprintf("UPDATE %s SET id = ? WHERE name = ? AND id = ? AND token = ?", table)
}

func release(table string) string {
	return fmt.Sprintf(`UPDATE %s SET id = `+emptyString+`, locked_by = `+emptyString+`, expires_at = UTC_TIMESTAMP(6)
WHERE name = ? AND id = ? AND ? IN (0, token)`, table)
}

func list(table, where string) string {
	return fmt.Sprintf(`SELECT name, %s FROM %s WHERE %s AND id <> `+emptyString+` AND (expires_at <= UTC_TIMESTAMP(6)) IS NOT TRUE`, columns, table, where)
}

// unusedRow is the condition of Dialect.Prunable.
const unusedRow = `GREATEST(token, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', expires_at)) < ` + clockToken + ` - CAST(? AS SIGNED)`

// prunable implements Dialect.Prunable. A guard blocks the release, so only a row that expired can still be guarded.
func prunable(table string) string {
	return fmt.Sprintf(`SELECT name, (%s) IS TRUE, (id <> `+emptyString+`) IS TRUE FROM %s
WHERE name > COALESCE(?, `+emptyString+`) ORDER BY name LIMIT ?`, unusedRow, table)
}

// deleteUnused implements Dialect.Delete. InnoDB locks every row that a DELETE examines, so a scan would block renewals.
// Only the multiple-table syntax accepts an index hint.
func deleteUnused(table string, n int) string {
	return fmt.Sprintf("DELETE %[1]s FROM %[1]s FORCE INDEX (PRIMARY) WHERE %[2]s AND name IN (?%[3]s)", table, unusedRow, strings.Repeat(", ?", n-1))
}

func trigger(table string) []string {
	return []string{briefLockWait, fmt.Sprintf(`CREATE TRIGGER %[1]s_first_token BEFORE INSERT ON %[1]s FOR EACH ROW
SET NEW.token = IF(NEW.token <= 1, %[2]s, NEW.token)`, table, clockToken)}
}

// guard returns a query that locks only the index entry, which a takeover changes but a renewal does not.
func guard(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM %s FORCE INDEX (holder) WHERE name = ? AND id = ? AND token = ? LOCK IN SHARE MODE`, table)
}

// guardRow is like guard, but locks the whole row, so it needs no index.
func guardRow(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM %s WHERE name = ? AND id = ? AND token = ? FOR UPDATE`, table)
}

// touch returns a statement that modifies the lock's row. In a multi-primary cluster, row locks are local to one node,
// but only one of two transactions that modify the same row can commit.
func touch(table string) string {
	return fmt.Sprintf(`UPDATE %s SET locked_at = locked_at + INTERVAL 1 MICROSECOND WHERE name = ?`, table)
}

// Server error numbers.
const (
	noDatabase       = 1046
	noSuchDatabase   = 1049
	noSuchColumn     = 1054
	noSuchTable      = 1146
	noSuchIndex      = 1176
	deniedToDatabase = 1044
	deniedToUser     = 1045
	deniedCommand    = 1142
	deniedColumn     = 1143
	deniedPrivilege  = 1227
	deniedPlugin     = 1698 // MariaDB only, for example with the unix_socket plugin
	noSuchDefiner    = 1449 // the user who created a trigger was dropped
	accountLocked    = 3118
	accountIsLocked  = 4151 // MariaDB only
	passwordExpired  = 1862
	syntaxError      = 1064 // in a SET statement that the driver built from URL parameters
	noSuchVariable   = 1193
	badValue         = 1231
	badType          = 1232
	badTimeZone      = 1298
	fixedVariable    = 1238
	outOfRange       = 1690
	changedSinceRead = 1020 // with innodb_snapshot_isolation
	deadlock         = 1213 // also reported for conflicts between cluster nodes
	readOnlyOption   = 1290 // also reported for options other than read_only
	readOnlySession  = 1792
	readOnlyMode     = 1836
	keyExists        = 1061
	tableFull        = 1114
	packetTooLarge   = 1153
	lockWaitTimeout  = 1205
	procedureExists  = 1304
	noSuchProcedure  = 1305
	deniedProcedure  = 1370
	unloggable       = 1665 // a write at READ COMMITTED with binlog_format=STATEMENT
	serverFull       = 1040 // max_connections
	userFull         = 1203 // max_user_connections
	accountLimit     = 1226 // any of an account's resource limits
)

// errorNumber returns the server's error number, or 0 if err is not a server error.
func errorNumber(err error) uint16 {
	var serverErr *driversql.MySQLError
	if !errors.As(err, &serverErr) {
		return 0
	}
	return serverErr.Number
}

func readOnly(err error) bool {
	n := errorNumber(err)
	return n == readOnlyOption || n == readOnlySession || n == readOnlyMode
}

func tooManyConnections(err error) bool {
	n := errorNumber(err)
	return n == serverFull || n == userFull || n == accountLimit && strings.Contains(err.Error(), "max_user_connections")
}

func conflict(err error) bool {
	n := errorNumber(err)
	return n == deadlock || n == changedSinceRead
}

func classify(err error) error {
	invalid := func(advice string) error {
		return &reach.Error{Text: fmt.Sprintf("%v: %s: %s", recipes.ErrInvalid, serverMessage(err), advice), Kind: recipes.ErrInvalid, Cause: err}
	}
	number := errorNumber(err)
	if number == noSuchTable || number == noSuchDatabase {
		err = fmt.Errorf("%w: %w", recipes.ErrNoStore, err)
	}
	switch number {
	case noSuchTable:
		return invalid(errdetail.MigrateTable)
	case noSuchColumn:
		return invalid("the table is not a lock table: set table= (Options.Table) to a different name, and Dial or Migrate will create it")
	case outOfRange:
		return invalid("the fencing token in the lock's row has reached its maximum: delete that row")
	case noDatabase:
		return invalid("specify a database in the URL, as in mysql://host/database")
	case noSuchDatabase:
		return invalid("create the database, or specify a different one in the URL")
	case syntaxError, noSuchVariable, badValue, badType, badTimeZone, fixedVariable:
		return invalid("the server rejected a parameter in the URL")
	case deniedToDatabase:
		return reach.Denied(err, serverMessage(err)+", or the database does not exist")
	case deniedToUser, deniedCommand, deniedColumn, deniedPrivilege, accountLocked, accountIsLocked, passwordExpired:
		return reach.Denied(err, serverMessage(err))
	case noSuchDefiner:
		return reach.Denied(err, serverMessage(err)+": drop the lock table's trigger, or create it again as another user")
	case deniedPlugin:
		return reach.Denied(err, serverMessage(err)+": this user can log in without a password only from the server's own host")
	}
	return nil
}

// serverMessage returns the server's error message without the error number.
func serverMessage(err error) string {
	if serverErr := (*driversql.MySQLError)(nil); errors.As(err, &serverErr) {
		return serverErr.Message
	}
	return err.Error()
}
