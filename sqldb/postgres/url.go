package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// A target is a parsed PostgreSQL URL.
type target struct {
	source *sqldb.Source
	params backendurl.Params // for pgx and the server
	listen bool
	pooled bool               // the URL has pgbouncer=true
	tls    tlsconfig.Settings // pgx applies the level and the files, which are also in params
	// needsTLS specifies that the URL requires TLS in a way that libpq would not ignore on a Unix socket.
	needsTLS bool
}

func invalidURL(problem error) error {
	return &recipes.InvalidError{Field: "URL", Problem: problem.Error()}
}

// parseTarget parses a URL from which ReadURL has removed its parameters. locks is nil if the connections are not for the
// lock table. Otherwise, parseTarget may qualify its Table.
func parseTarget(source *sqldb.Source, locks *sqldb.Options) (t target, err error) {
	t.source = source
	u := source.URL()
	t.params, err = vocabulary.Translate(u.RawQuery)
	if err != nil {
		return t, err
	}
	pooled, err := t.takeBool("pgbouncer", false)
	if err != nil {
		return t, err
	}
	t.pooled = pooled
	t.listen, err = t.takeBool("listen", !pooled)
	if err != nil {
		return t, err
	}
	if pooled && !t.params.Has(execMode) {
		t.params.Set(execMode, "exec")
	}
	if err := t.translateSchema(pooled, locks); err != nil {
		return t, err
	}
	if err := t.translateSocket(cmp.Or(t.params.Get("host"), u.Hostname())); err != nil {
		return t, err
	}
	if err := t.translateTLS(); err != nil {
		return t, err
	}
	if t.params.Get("sslmode") == "disable" && t.params.Get("channel_binding") == "require" {
		return t, errors.New("disables TLS, which channel_binding=require needs: enable TLS, or remove channel_binding")
	}
	return t, nil
}

func (t *target) takeBool(name string, fallback bool) (bool, error) {
	text := t.params.Take(name)
	if text == "" {
		return fallback, nil
	}
	value, err := parse.Bool(text)
	if err != nil {
		return false, fmt.Errorf("has an invalid %s value %.60q: expected true or false", name, text)
	}
	return value, nil
}

// unquoted matches the identifiers that mean the same without quotes.
var unquoted = lazyregexp.New(`^[a-z_][a-z0-9_]*$`)

// translateSchema translates Prisma's schema parameter, which is case-sensitive, to search_path. A pooler rejects
// search_path, so behind one, it qualifies the lock table instead.
func (t *target) translateSchema(pooled bool, locks *sqldb.Options) error {
	schema := t.params.Take("schema")
	switch {
	case schema == "":
	case t.params.Has("search_path"):
		return errors.New("has both schema and search_path: remove one of them")
	case pooled && locks != nil && unquoted().MatchString(schema):
		if table, err := locks.TableName(); err == nil && !strings.Contains(table, ".") { // open reports an error
			locks.Table = schema + "." + table
		}
	case pooled && schema == "public": // part of the default search_path
	default:
		t.params.Set("search_path", pgx.Identifier{schema}.Sanitize())
	}
	return nil
}

// translateSocket translates the path of a socket, or of its directory, to libpq's host and port.
func (t *target) translateSocket(host string) error {
	dir, err := t.params.TakeSocket(host)
	if dir == "" {
		return err
	}
	if port, isFile := strings.CutPrefix(path.Base(dir), ".s.PGSQL."); isFile {
		dir = path.Dir(dir)
		t.params.Set("port", port)
	}
	t.params.Set("host", dir)
	return nil
}

// parseConfig returns pgx's configuration. It reads pgx's environment variables and files, and the URL's certificates.
func (t *target) parseConfig() (*pgx.ConnConfig, error) {
	config, err := parseWithLimits(t.source.URL(), t.params)
	if err != nil {
		return nil, t.configProblem(err)
	}
	config.Password = t.source.Password(config.Password)
	if config.StatementCacheCapacity == 0 && config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		config.DefaultQueryExecMode = pgx.QueryExecModeExec // pgx rejects the default mode without a cache
	}
	if err := dropUnsupported(config.RuntimeParams); err != nil {
		return nil, err
	}
	return config, t.restrictTLS(config)
}

// configProblem describes which part of the URL pgx rejects, and why. pgx's own error repeats the URL and does not always
// name the parameter.
func (t *target) configProblem(err error) error {
	if errors.Is(err, limitfile.ErrTooLarge) {
		return err
	}
	if hasEncryptedPKCS8(cmp.Or(t.params.Get("sslkey"), os.Getenv("PGSSLKEY"))) {
		return tlsconfig.ErrEncryptedKey
	}
	if _, fileErr := tlsconfig.Load(t.tls); fileErr != nil && !t.params.Has("sslpassword") { // only pgx can decrypt a key
		return fileErr
	}
	summary := "was rejected by pgx"
	for _, p := range t.params {
		alone := backendurl.Params{p}
		if p.Name == "sslcert" && t.params.Has("sslkey") || p.Name == "sslkey" && t.params.Has("sslcert") {
			continue // neither is valid alone, and pgx's error names the file
		}
		if paramErr := checkParams(alone); paramErr != nil {
			summary, err = "has an invalid "+url.QueryEscape(p.Written), paramErr
			break
		}
	}
	if cause := errors.Unwrap(err); cause != nil {
		return fmt.Errorf("%s: %w", summary, cause)
	}
	return errors.New(summary)
}

// recentSettings are the client settings that older versions of pgx lack. Those versions send the parameter to the server
// and ignore the environment variable.
var recentSettings = []struct {
	name, variable string
	optional       []string // the values that ask for no protection
}{
	{"channel_binding", "PGCHANNELBINDING", []string{"disable", "prefer"}},
	{"require_auth", "PGREQUIREAUTH", nil},
	{"sslcertmode", "PGSSLCERTMODE", []string{"allow"}},
	{"min_protocol_version", "PGMINPROTOCOLVERSION", []string{"3.0"}},
	{"max_protocol_version", "PGMAXPROTOCOLVERSION", []string{"3.0", "3.2", "latest"}},
}

// dropUnsupported removes the client settings that this version of pgx has mistaken for run-time parameters. It fails if
// the URL or the environment requires a setting that pgx lacks.
func dropUnsupported(runtimeParams map[string]string) error {
	for _, setting := range recentSettings {
		source := setting.name
		value, unsupported := runtimeParams[setting.name]
		if !unsupported {
			source, value = setting.variable, os.Getenv(setting.variable)
			unsupported = value != "" && !pgxSupports(setting.name)
		}
		if unsupported && value != "" && !slices.Contains(setting.optional, value) {
			return fmt.Errorf("cannot be used with %s=%.60s, which this program's version of pgx does not support: "+
				"upgrade github.com/jackc/pgx/v5, or remove %[1]s", source, url.QueryEscape(value))
		}
		delete(runtimeParams, setting.name)
	}
	return nil
}

// pgxSupports reports whether pgx knows a client setting.
func pgxSupports(name string) bool {
	config, err := pgx.ParseConfig("host=localhost sslmode=disable " + name + "=probe")
	return err != nil || config.RuntimeParams[name] == "" // pgx validates the settings that it knows
}

// rejectedVariable returns the problem with the parameter that the server or a pooler has rejected with err, or nil.
func (t *target) rejectedVariable(err error) error {
	const undefinedObject, protocolViolation = "42704", "08P01"
	code := sqlState(err)
	if code != undefinedObject && code != protocolViolation {
		return nil
	}
	// Only the message names the parameter.
	words := strings.FieldsFunc(serverMessage(err), func(r rune) bool { return strings.ContainsRune(` ":«»`, r) })
	for _, p := range t.params {
		switch {
		case !slices.Contains(words, p.Name):
		case code == undefinedObject:
			return vocabulary.Unknown(p.Written)
		case p.Name == "search_path":
			return errors.New("selects a schema in a way that the connection pooler rejects: for locks, use pgbouncer=true&schema=NAME; " +
				"otherwise, remove the schema and run ALTER ROLE with SET search_path")
		default:
			return fmt.Errorf("has a parameter %q that the connection pooler rejects%s", p.Written, cmp.Or(vocabulary.Suggestion(p.Written), ": remove it"))
		}
	}
	return nil
}
