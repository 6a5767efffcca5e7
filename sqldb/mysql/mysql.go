// Package mysql provides distributed locks and leader election on a MySQL or MariaDB table. See package [sqldb] for
// the guarantees.
//
// Waiters poll. The database user needs the SELECT, INSERT and UPDATE privileges on the table, and CREATE for
// [Migrate]. The table uses InnoDB. Each statement runs in autocommit mode, so the isolation level does not matter.
package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Migrate creates the lock table if it does not exist, and tries to add the index that older tables lack.
func Migrate(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	return sqldb.Migrate(ctx, db, dialect(), opts)
}

// DDL returns the CREATE TABLE statement that [Migrate] executes for the given table name.
func DDL(table string) string { return ddl(table)[0] }

// Open returns a client that uses db, which must use the driver github.com/go-sql-driver/mysql. Closing the client
// does not close db. Open sends no requests and does not create the table; see [Migrate]. It returns
// [recipes.ErrInvalid] if the options are invalid.
func Open(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	return sqldb.Open(db, dialect(), opts, false)
}

// Dial connects to a database and creates the lock table if it does not exist. The URL has the form
// "mysql://user@host:3306/database?ttl=15s". Parameters other than those of [sqldb.ReadURL] are passed to the
// MySQL driver.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid, [recipes.ErrDenied] if access is denied,
// and [recipes.ErrUnavailable] if the backend is unreachable.
func Dial(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	source, o, err := sqldb.ReadURL(rawURL, opts, "mysql")
	if err != nil {
		return nil, err
	}
	config, err := parseConfig(source.URL())
	if err != nil {
		return nil, err
	}
	if config.Passwd != "" && config.TLS == nil {
		backendurl.WarnPlaintext(o.Warn, []string{config.Addr}, "tls=true")
	}
	err = config.Apply(driversql.BeforeConnect(func(_ context.Context, config *driversql.Config) error {
		config.Passwd, _ = source.URL().User.Password() // the password may have been rotated
		return nil
	}))
	if err != nil {
		return nil, err
	}
	connector, err := driversql.NewConnector(config)
	if err != nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: "was rejected by the MySQL driver"}
	}
	db := sql.OpenDB(connector)
	sqldb.Bound(db)
	client, err := sqldb.Open(db, dialect(), o, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	service := reach.Service{Protocol: reach.MySQL, Servers: []string{config.Addr}}
	err = service.Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		return explainError(sqldb.Prepare(ctx, db, dialect(), o), config.User, source)
	})
	if err != nil {
		return nil, oneline.Join(err, client.Close())
	}
	return client, nil
}

// explainError adds advice to authentication errors. The server reports only whether a password was sent.
func explainError(err error, user string, source *sqldb.Source) error {
	_, hasPassword := source.URL().User.Password()
	switch number := errorNumber(err); {
	case errors.Is(err, recipes.ErrInvalid):
		return err
	case number == deniedToUser && !hasPassword:
		return reach.Denied(err, fmt.Sprintf("user %q requires a password or does not exist: %s", user, backendurl.PasswordHint))
	case number == deniedToUser:
		return reach.Denied(err, fmt.Sprintf("wrong password for user %q, or the user does not exist", user))
	case number != 0:
		return reach.StoreError(err, err.Error())
	}
	return err
}

// parseConfig converts a URL to the MySQL driver's configuration. The caller must have removed lockctl's own
// parameters.
func parseConfig(u *url.URL) (*driversql.Config, error) {
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), "3306")
	}
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if problem := parameterProblem(parameter); problem != "" {
			return nil, &recipes.InvalidError{Field: "URL", Problem: problem}
		}
	}
	// Include the address, because the driver derives the TLS server name from it.
	config, err := driversql.ParseDSN("tcp(" + addr + ")/?" + u.RawQuery)
	if err != nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: "has a server address that the MySQL driver rejects: " + err.Error()}
	}
	if !u.Query().Has("charset") { // always set it, because the server may have a different default
		charset, _, _ := strings.Cut(cmp.Or(config.Collation, "utf8mb4"), "_")
		if err := config.Apply(driversql.Charset(charset, config.Collation)); err != nil {
			return nil, err
		}
	}
	config.DBName = strings.TrimPrefix(u.Path, "/")
	if u.User != nil {
		config.User = u.User.Username()
		config.Passwd, _ = u.User.Password()
	}
	if config.Params == nil {
		config.Params = map[string]string{}
	}
	config.Params["autocommit"] = "1"
	config.InterpolateParams = true // one round trip for each statement
	config.Logger = &driversql.NopLogger{}
	return config, nil
}

// unsafeCharsets matches the encodings in which a quote can be part of a multibyte character. They are unsafe because
// the driver interpolates lock names into statements. The driver already rejects their collations.
var unsafeCharsets = regexp.MustCompile(`(?i)\b(big5|cp932|gb2312|gbk|gb18030|sjis)\b`)

// parameterProblem describes what is wrong with a driver parameter, or returns "" if it is valid.
func parameterProblem(parameter string) string {
	name, value, _ := strings.Cut(parameter, "=")
	switch strings.ToLower(name) {
	case "strict": // the driver panics
		return "sets strict, which the MySQL driver does not support: use sql_mode"
	case "password":
		return "must not have a password parameter: use password-file= or LOCKCTL_PASSWORD"
	case "charset", "character_set_client", "character_set_connection", "names":
		if unsafeCharsets.MatchString(value) {
			return fmt.Sprintf("sets %s to %q, in which lock names cannot be escaped safely: omit it or use utf8mb4", name, value)
		}
	}
	config, err := driversql.ParseDSN("/?" + parameter)
	if err == nil {
		config.InterpolateParams = true // makes the driver reject unsafe collations
		_, err = driversql.NewConnector(config)
	}
	switch {
	case err == nil:
		return ""
	case strings.HasPrefix(err.Error(), "time: "): // from time.ParseDuration
		return fmt.Sprintf("has an invalid %s: %s", name, backendurl.DurationHint(value))
	}
	return fmt.Sprintf("has an invalid %s: %v", name, err)
}

// Guard verifies within tx that hold still holds its lock, and prevents other clients from acquiring the lock until
// tx ends. If the lock was released or has another holder, Guard returns a [*recipes.LostError], which matches
// [recipes.ErrLost]. The options must specify the same table as the client's.
//
// In two cases, Guard also blocks the hold's own renewals, so call it immediately before Commit:
//
//   - The table lacks the "holder" index, which [Migrate] adds.
//   - The cluster has several writable nodes (Galera or multi-primary Group Replication). In such a cluster, Commit
//     fails if another node has granted the lock to a different client.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	return GuardTx(ctx, tx, hold, opts)
}

// GuardTx is like [Guard], but accepts a transaction from a library built on database/sql, or an *sql.Conn on which
// a transaction was started with BEGIN. It returns [recipes.ErrInvalid] if tx cannot be a transaction, such as an
// *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	multiPrimary, err := isMultiPrimary(ctx, tx)
	switch {
	case err != nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	case multiPrimary:
		return guardMultiPrimary(ctx, tx, hold, opts)
	}
	d := dialect()
	err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	if errorNumber(err) == noSuchIndex {
		d.Guard = guardRow
		err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	}
	return err
}

// guardMultiPrimary implements Guard for clusters in which row locks are local to one node.
func guardMultiPrimary(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	d := dialect()
	d.Guard = guardRow
	if err := sqldb.GuardTx(ctx, tx, d, opts, hold); err != nil {
		return err
	}
	table, err := opts.TableName()
	if err != nil {
		return err
	}
	if _, err = tx.ExecContext(ctx, touch(table), hold.Name()); err != nil {
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	}
	return nil
}

// isMultiPrimary reports whether other nodes may also accept writes.
func isMultiPrimary(ctx context.Context, tx sqldb.Tx) (bool, error) {
	rows, err := tx.QueryContext(ctx, `SHOW GLOBAL VARIABLES WHERE variable_name IN
('wsrep_on', 'group_replication_group_name', 'group_replication_single_primary_mode')`)
	if err != nil {
		return false, err
	}
	defer rows.Close()
	values := map[string]string{}
	for rows.Next() {
		var name, value string
		if err := rows.Scan(&name, &value); err != nil {
			return false, err
		}
		values[strings.ToLower(name)] = value
	}
	group := values["group_replication_group_name"] != "" && values["group_replication_single_primary_mode"] == "OFF"
	return group || values["wsrep_on"] == "ON", rows.Err()
}
