package backend

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/sqldb"
)

// Schema returns the name of the backend's lock table, and a SQL script that creates it with everything that recipes
// need. It neither connects to the backend nor reads the files that the URL names.
func (b Backend) Schema() (table, script string, err error) {
	if d := b.Store.database; d == nil || d.ddl == nil {
		var names []string
		for _, s := range stores {
			if s.database != nil && s.database.ddl != nil {
				names = append(names, s.Name)
			}
		}
		return "", "", cmdutil.UsageErrorf("%s has no SQL schema: set --backend or LOCKCTL_BACKEND to the URL of a %s database",
			b.Store.Name, human.JoinWords(names, "or"))
	}
	if err := backendurl.CheckTypos(b.url); err != nil {
		return "", "", err
	}
	location, _ := backendurl.CutUserinfo(b.url)
	_, query, _ := strings.Cut(location, "?")
	params, err := url.ParseQuery(query)
	if err != nil {
		return "", "", cmdutil.UsageErrorf("backend URL has invalid parameters: separate them with &, and percent-encode special characters")
	}
	if table, err = (&sqldb.Options{Table: params.Get("table")}).TableName(); err != nil {
		return "", "", cmdutil.FlagError(err, map[string]string{"Options.Table": "the backend URL's table"})
	}
	preamble := ""
	if b.Store.Schemes[0] == "postgres" {
		if id, err := url.Parse(b.ID()); err == nil && b.invalid == nil && params.Has("options") { // the driver knows their syntax
			params.Set("schema", id.Query().Get("schema"))
			params.Set("search_path", id.Query().Get("search_path"))
		}
		table, preamble = selectPostgresSchema(table, params)
	}
	return table, preamble + b.Store.database.ddl(table), nil
}

// unquoted matches the PostgreSQL identifiers that mean the same without quotes.
var unquoted = lazyregexp.New(`^[a-z_][a-z0-9_]*$`)

// selectPostgresSchema makes a script use the schema that the driver would use for a URL's parameters. It returns the table
// name, and the statement to run first.
func selectPostgresSchema(table string, params url.Values) (name, preamble string) {
	path := cmp.Or(params.Get("search_path"), lookUp(params, "currentSchema"), lookUp(params, "schema_search_path"))
	schema := params.Get("schema")
	pooled, _ := parse.Bool(params.Get("pgbouncer")) // an invalid value fails every other command
	switch {
	case strings.Contains(table, "."), schema == "" && path == "":
		return table, ""
	case pooled && unquoted().MatchString(schema):
		return schema + "." + table, ""
	case schema != "":
		path = `"` + strings.ReplaceAll(schema, `"`, `""`) + `"`
	}
	return table, "SELECT set_config('search_path', '" + strings.ReplaceAll(path, "'", "''") + "', false);\n\n"
}
