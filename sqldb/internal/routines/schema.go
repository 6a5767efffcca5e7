package routines

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Version is the version of the schema below which clients warn. Any change needs a new version, but one that only makes a
// database faster belongs to its driver. Clients must keep working with the routines of earlier and later versions, so a
// change can add rows to a result, but cannot alter parameters or columns.
const Version = 2

const upgradeRemedy = `as its owner, run the SQL that "lockctl schema" prints, or call Migrate`

// OutdatedWarning returns the warning for a client that continues with an older schema. failure is why the upgrade failed,
// or nil. serverMessage extracts the server's text from it.
func OutdatedWarning(failure error, serverMessage func(error) string) string {
	problem := fmt.Sprintf("the schema for recipes lacks the fixes of version %d", Version)
	if failure != nil {
		problem += fmt.Sprintf(" (%v)", oneline.Error(errors.New(serverMessage(failure))))
	}
	return problem + ": " + upgradeRemedy
}

// Incomplete returns the error for a schema that has data but cannot be used. recipes.ErrNoStore would suggest that there
// is no data. example is a way in which that happens.
func Incomplete(table, example string) error {
	return fmt.Errorf("%w: recipes are in use next to table %s, but %w, as after %s: %s", recipes.ErrInvalid, table, txstore.ErrIncomplete, example, sqldb.SchemaAdvice)
}

// SchemaRemedy is the remedy in a finding about the schema for recipes.
const SchemaRemedy = `as the owner of the tables, run the SQL that "lockctl schema" prints`

// ReportSchema adds a finding if the schema for recipes is incomplete or outdated. err is the result of dialing with
// Options.Existing. Other checks report the other errors.
func ReportSchema(s checkup.Scope, err error, outdated bool) {
	switch {
	case errors.Is(err, txstore.ErrIncomplete):
		s.Add(checkup.LockTable, checkup.Critical, SchemaRemedy, "the schema for recipes is incomplete, so clients fail unless they may repair it")
	case err == nil && outdated:
		s.Add(checkup.LockTable, checkup.Info, SchemaRemedy, "the schema for recipes lacks the fixes of version %d", Version)
	}
}

// Inaccessible adds the remedies to the error for a user who may not use the tables or routines for recipes.
func Inaccessible(err error) error {
	return &reach.Error{Kind: recipes.ErrDenied, Cause: err, Text: fmt.Sprintf(
		"%v: grant the privileges that docs/reference/permissions.md lists; %s", err, backendurl.LeasesAdvice)}
}

// Template concatenates the files in a driver's schema directory, with their macros.
func Template(schema embed.FS) string {
	files, _ := fs.Glob(schema, "schema/*.sql") // the pattern is valid
	parts := make([]string, len(files))
	for i, file := range files {
		text, _ := schema.ReadFile(file) // embedded
		parts[i] = string(text)
	}
	return strings.Join(parts, "\n")
}

// A Table is a table that the routines use.
type Table struct {
	Suffix  string // follows the lock table's name
	Columns string // the names, in order and separated by commas
}

var (
	createTable      = lazyregexp.New(`(?s)CREATE TABLE IF NOT EXISTS \{table\}(\w+) \((.*?)\n\)`)
	columnDefinition = lazyregexp.New(`\n\t([a-z_]+) `)
)

// Tables returns the tables that a schema template creates. A driver must check the columns of those that already exist:
// an application may well have a table such as app_sessions, from which the routines would delete rows.
func Tables(template string) (tables []Table) {
	for _, statement := range createTable().FindAllStringSubmatch(template, -1) {
		var columns []string
		for _, column := range columnDefinition().FindAllStringSubmatch(statement[2], -1) {
			columns = append(columns, column[1])
		}
		tables = append(tables, Table{statement[1], strings.Join(columns, ",")})
	}
	return tables
}

// NameTaken returns the error for an existing table or sequence that has the name, but not the definition, of a needed one.
func NameTaken(name string) error {
	return fmt.Errorf("%w: %s already exists, but not as lockctl defines it: set table= (Options.Table) to a different name",
		recipes.ErrInvalid, name)
}
