package record

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/recipes"
)

// A Dialect identifies the type of SQL database.
type Dialect int

// The supported databases.
const (
	SQLite     Dialect = iota + 1 // 3.35 and later, with the JSON functions
	PostgreSQL                    // 12 and later
)

// version is the format version. A larger stored version belongs to a later release. Writers read it in every
// transaction, so a migration must lock lockctl_record first. That waits for current writers and stops later ones.
const version = 1

// schema lists the statements that create the tables.
var schema = []string{
	`CREATE TABLE IF NOT EXISTS lockctl_backends (
	id       {serial},
	name     {bytes} NOT NULL,
	service  {bytes} NOT NULL, -- what it says of itself, such as the ID of a cluster
	epoch    bigint NOT NULL,
	revision bigint NOT NULL, -- up to which all is recorded
	at       bigint NOT NULL, -- when the service was there
	same     bigint, -- the first one that is the same service by another name
	UNIQUE (name, service)
)`,
	`CREATE TABLE IF NOT EXISTS lockctl_objects (
	id      {serial},
	hash    bigint NOT NULL UNIQUE, -- of what follows
	backend bigint NOT NULL,
	kind    {bytes} NOT NULL,
	name    {bytes} NOT NULL,
	used    bigint NOT NULL DEFAULT ({hour}) -- when it was written last
)`,
	`CREATE INDEX IF NOT EXISTS lockctl_objects_name ON lockctl_objects (substr(name, 1, {indexed}))`,
	`CREATE TABLE IF NOT EXISTS lockctl_owners (
	id      {serial},
	hash    bigint NOT NULL UNIQUE, -- of what follows
	session {bytes} NOT NULL,
	program {bytes} NOT NULL,
	host    {bytes} NOT NULL,
	pid     bigint NOT NULL,
	login   {bytes} NOT NULL,
	label   {bytes} NOT NULL,
	used    bigint NOT NULL DEFAULT ({hour}), -- when it was written last
	link    {bytes}
)`,
	`CREATE INDEX IF NOT EXISTS lockctl_owners_login ON lockctl_owners (substr(login, 1, {indexed}))`,
	`CREATE TABLE IF NOT EXISTS lockctl_holds (
	since       bigint NOT NULL,
	id          bigint NOT NULL,
	token       bigint NOT NULL,
	object      bigint NOT NULL,
	owner       bigint NOT NULL,
	granted     bigint, -- from since
	ended       bigint, -- from since
	mode        smallint NOT NULL, -- 1: exclusive, 2: shared; 0, -1: the same of a lock of unknown kind
	ending      smallint NOT NULL,
	ident       {bytes} NOT NULL,
	granted_gap bigint,
	ended_gap   bigint,
	permits     bigint,
	breaker     bigint, -- an owner
	part        {bytes},
	reason      {bytes},
	PRIMARY KEY (since, id)
){table}`,
	`CREATE INDEX IF NOT EXISTS lockctl_holds_object ON lockctl_holds (object)`,
	`CREATE INDEX IF NOT EXISTS lockctl_holds_owner ON lockctl_holds (owner)`,
	`CREATE INDEX IF NOT EXISTS lockctl_holds_breaker ON lockctl_holds (breaker) WHERE breaker IS NOT NULL`,
	`CREATE INDEX IF NOT EXISTS lockctl_holds_long ON lockctl_holds (since) WHERE {lasting}`,
	`CREATE TABLE IF NOT EXISTS lockctl_acts (
	at      bigint NOT NULL,
	id      bigint NOT NULL, -- a hash of what was done, to what, and by which process
	backend bigint NOT NULL,
	action  {bytes} NOT NULL,
	kind    {bytes} NOT NULL,
	name    {bytes} NOT NULL,
	part    {bytes} NOT NULL,
	before  {bytes} NOT NULL, -- what was changed,
	after   {bytes} NOT NULL, -- and to what
	reason  {bytes} NOT NULL,
	program {bytes} NOT NULL,
	host    {bytes} NOT NULL,
	pid     bigint NOT NULL,
	login   {bytes} NOT NULL,
	label   {bytes} NOT NULL,
	PRIMARY KEY (at, id)
){table}`,
	createCoverage,
	createDeadlocks,
	`CREATE TABLE IF NOT EXISTS lockctl_record (version bigint PRIMARY KEY)`,
	`INSERT INTO lockctl_record (version) SELECT {version} WHERE NOT EXISTS (SELECT 1 FROM lockctl_record)`,
}

const (
	// indexedPrefix is how many bytes of a name are indexed. PostgreSQL limits the size of index entries.
	indexedPrefix = 64
	// longHoldMicros is the duration above which a hold is in the index of long holds. A time-range query uses that
	// index to find the few holds that started long before the range.
	longHoldMicros = 3_600_000_000
)

// longOrOpen is the condition of the index of long holds. A statement must repeat it verbatim to use that index.
var longOrOpen = fmt.Sprintf("(ended IS NULL OR ended > %d)", longHoldMicros)

// macros expands the placeholders for dialect-specific SQL. SQLite does not reorder the tables in a CROSS JOIN.
var macros = map[Dialect]*strings.Replacer{
	SQLite: strings.NewReplacer("{serial}", "INTEGER PRIMARY KEY", "{bytes}", "BLOB", "{table}", " WITHOUT ROWID",
		"{greatest}", "max", "{join}", "CROSS JOIN", "$", "?", // $1 becomes ?1
		"{ids}", "IN (SELECT value FROM json_each(?))",
		"{hour}", "CAST(strftime('%s', 'now') AS INTEGER) / 3600",
		"{indexed}", fmt.Sprint(indexedPrefix), "{lasting}", longOrOpen, "{version}", fmt.Sprint(version)),
	PostgreSQL: strings.NewReplacer("{serial}", "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "{bytes}", "bytea",
		"{table}", " WITH (autovacuum_vacuum_scale_factor = 0.02)", "{greatest}", "greatest", "{join}", "JOIN",
		"{ids}", "IN (SELECT unnest(CAST(translate(?, '[]', '{}') AS bigint[])))", // ANY could parse the list for each row
		"{hour}", "CAST(extract(epoch FROM now()) AS bigint) / 3600",
		"{indexed}", fmt.Sprint(indexedPrefix), "{lasting}", longOrOpen, "{version}", fmt.Sprint(version)),
}

// expand returns a statement with its macros expanded for the dialect.
func (d Dialect) expand(text string) string { return macros[d].Replace(text) }

// migrationLock is the key of the advisory lock that serializes migrations on PostgreSQL, where concurrent CREATE TABLE
// statements can fail.
const migrationLock = "7809644664398701361"

const copyTablesRemedy = "keep the history in another database, or copy the tables from a new history with pg_dump, to each subscriber first"

// migrate creates any missing tables. log may be nil.
func migrate(ctx context.Context, db *sql.DB, d Dialect, log func(string)) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // no-op after Commit
	if d == PostgreSQL {
		if _, err := tx.ExecContext(ctx, "SELECT pg_advisory_xact_lock("+migrationLock+")"); err != nil {
			return err
		}
	}
	for _, statement := range schema {
		if _, err := tx.ExecContext(ctx, d.expand(statement)); err != nil {
			return err
		}
	}
	if d == PostgreSQL {
		policy := publication.Policy{Refuse: publication.IfSubscribed, Remedy: copyTablesRemedy, Warn: log}
		if err := policy.Check(ctx, tx, "lockctl_holds"); err != nil {
			return err
		}
	}
	return tx.Commit()
}

var errNoTables = fmt.Errorf("%w: the database has no history tables", recipes.ErrNoStore)

// checkSchema returns errNoTables if the database has no history, and ErrInvalid if its format is too new.
func checkSchema(ctx context.Context, db *sql.DB, d Dialect) error {
	find := "SELECT count(*) FROM sqlite_master WHERE name = 'lockctl_record'"
	if d == PostgreSQL {
		find = "SELECT count(to_regclass('lockctl_record'))"
	}
	var tables int
	if err := db.QueryRowContext(ctx, find).Scan(&tables); err != nil {
		return err
	}
	if tables == 0 {
		return errNoTables
	}
	return checkVersion(ctx, db)
}

// checkVersion returns ErrInvalid if the history has the format of a later release.
func checkVersion(ctx context.Context, db interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}) error {
	var found int
	if err := db.QueryRowContext(ctx, "SELECT COALESCE(max(version), 0) FROM lockctl_record").Scan(&found); err != nil {
		return err
	}
	if found > version {
		return &recipes.InvalidError{Field: "history database", Problem: fmt.Sprintf("has format %d, but this release supports only %d; upgrade lockctl", found, version)}
	}
	return nil
}
