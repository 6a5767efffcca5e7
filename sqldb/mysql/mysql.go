// Package mysql keeps locks in a table of MySQL or MariaDB, see package sqldb.
//
// Who waits polls. The user needs the rights to select, insert and update in the table,
// and for Migrate those to create it. Statements are single ones in autocommit mode, so
// the isolation level does not matter; the storage engine is InnoDB.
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

// Migrate makes the table unless it is there.
func Migrate(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	return sqldb.Migrate(ctx, db, dialect(), opts)
}

// DDL is what Migrate executes, for a table of that name.
func DDL(table string) string { return ddl(table)[0] }

// Open makes a client over a database, which stays open when the client is closed. It
// sends nothing. The driver must be github.com/go-sql-driver/mysql. It returns
// ErrInvalid for options that are out of range.
func Open(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	return sqldb.Open(db, dialect(), opts, false)
}

// Dial connects to a database by its URL, such as
// "mysql://user@host:3306/database?ttl=15s", and makes the table unless it is there.
// Parameters that are not those of sqldb.ParseURL are the driver's. It returns
// ErrInvalid for a URL or options that are out of range, ErrDenied or ErrUnavailable.
func Dial(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	source, o, err := sqldb.ReadURL(rawURL, opts, "mysql")
	if err != nil {
		return nil, err
	}
	config, err := readConfig(source.URL())
	if err != nil {
		return nil, err
	}
	if config.Passwd != "" && config.TLS == nil {
		backendurl.WarnUnprotected(o.Warn, []string{config.Addr}, "tls=true")
	}
	err = config.Apply(driversql.BeforeConnect(func(_ context.Context, config *driversql.Config) error {
		config.Passwd, _ = source.URL().User.Password() // it may have been renewed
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
	at := reach.Service{Protocol: reach.MySQL, Servers: []string{config.Addr}}
	err = at.Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		return explained(sqldb.Prepare(ctx, db, dialect(), o), config.User, source)
	})
	if err != nil {
		return nil, oneline.Join(err, client.Close())
	}
	return client, nil
}

// explained is an error of the server's with what to do about a password, of which the server tells
// only whether there was one.
func explained(err error, user string, source *sqldb.Source) error {
	_, has := source.URL().User.Password()
	switch number := numberOf(err); {
	case errors.Is(err, recipes.ErrInvalid):
		return err
	case number == deniedToUser && !has:
		return reach.Denied(err, fmt.Sprintf("user %q requires a password or does not exist: %s", user, backendurl.GivePassword))
	case number == deniedToUser:
		return reach.Denied(err, fmt.Sprintf("wrong password for user %q, or the user does not exist", user))
	case number != 0:
		return reach.Answered(err, err.Error())
	}
	return err
}

// readConfig is the driver's configuration for a URL that has no parameters but the driver's.
func readConfig(u *url.URL) (*driversql.Config, error) {
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), "3306")
	}
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if problem := parameterProblem(parameter); problem != "" {
			return nil, &recipes.InvalidError{Field: "URL", Problem: problem}
		}
	}
	// With the address, from which the driver takes the name that a certificate must have.
	config, err := driversql.ParseDSN("tcp(" + addr + ")/?" + u.RawQuery)
	if err != nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: "has a server address that the MySQL driver rejects: " + err.Error()}
	}
	if !u.Query().Has("charset") { // say it all the same: the server may have a default of its own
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

// unsafe are the encodings in which a quotation mark can be a part of a character: the driver puts
// names into its statements. It refuses their collations itself.
var unsafe = regexp.MustCompile(`(?i)\b(big5|cp932|gb2312|gbk|gb18030|sjis)\b`)

// parameterProblem says what is wrong with one of the driver's parameters, or "".
func parameterProblem(parameter string) string {
	name, value, _ := strings.Cut(parameter, "=")
	switch strings.ToLower(name) {
	case "strict": // the driver panics
		return "sets strict, which the MySQL driver does not support: use sql_mode"
	case "password":
		return "must not have a password parameter: use password-file= or LOCKCTL_PASSWORD"
	case "charset", "character_set_client", "character_set_connection", "names":
		if unsafe.MatchString(value) {
			return fmt.Sprintf("sets %s to %q, in which lock names cannot be escaped safely: omit it or use utf8mb4", name, value)
		}
	}
	config, err := driversql.ParseDSN("/?" + parameter)
	if err == nil {
		config.InterpolateParams = true // for which not all collations are safe
		_, err = driversql.NewConnector(config)
	}
	switch {
	case err == nil:
		return ""
	case strings.HasPrefix(err.Error(), "time: "): // of a duration
		return fmt.Sprintf("has an invalid %s: %s", name, backendurl.DurationProblem(value))
	}
	return fmt.Sprintf("has an invalid %s: %v", name, err)
}

// Guard returns ErrLost, as a *recipes.LostError, if another has the lock of the hold
// or if it was released. Otherwise the lock stays the hold's until the transaction
// ends: whoever wants it waits for that. The table is that of the client's options.
//
// Two kinds of databases have the hold's own renewals wait as well, so call it last there,
// right before Commit: those whose table has no index "holder", which Migrate adds, and
// clusters in which several nodes take writes (Galera, Group Replication). There, Commit
// fails if another node has given the lock away.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	return GuardTx(ctx, tx, hold, opts)
}

// GuardTx is Guard for transactions of libraries over database/sql, and for an *sql.Conn on
// which one was begun by a statement. It returns ErrInvalid for what can't be a transaction,
// such as an *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	several, err := severalWriters(ctx, tx)
	switch {
	case err != nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	case several:
		return guardNodes(ctx, tx, hold, opts)
	}
	d := dialect()
	err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	if numberOf(err) == noSuchIndex {
		d.Guard = guardRow
		err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	}
	return err
}

// guardNodes is Guard where locks of rows hold on one node only.
func guardNodes(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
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

// severalWriters reports whether more nodes than this one may take writes.
func severalWriters(ctx context.Context, tx sqldb.Tx) (bool, error) {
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
