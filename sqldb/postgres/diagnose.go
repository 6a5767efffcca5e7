package postgres

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/sqldb"
)

const connectionsPerClient = 6

// Diagnose implements "lockctl doctor", and is not intended for other programs. It only reads.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	source, o, err := sqldb.ReadURL(rawURL, &sqldb.Options{Existing: true, Warn: r.Warn}, "postgres", "postgresql")
	if err != nil {
		return err
	}
	given := o.Table
	c, err := newConnector(source, o)
	if err != nil {
		return err
	}
	table, err := o.TableName()
	if err != nil {
		return err
	}
	r.Start("postgres", o.Lease.TTL)
	addrs, configs := splitHosts(c.config())
	states := make([]serverState, len(addrs))
	err = r.Each(ctx, addrs, func(ctx context.Context, m *checkup.Member) error {
		db, err := c.openMember(ctx, m, configs[m.Index])
		if err != nil {
			return err
		}
		defer db.Close()
		s := server{m, db, table}
		state := s.checkSettings(ctx)
		states[m.Index] = state
		if c.pooled {
			s.checkPooler(ctx, configs[m.Index])
		}
		if !state.readOnly || len(addrs) == 1 { // a replica has the primary's tables and privileges
			s.checkTable(ctx, o)
			s.checkDuplicates(ctx, o.Table != given)
		}
		return nil
	})
	if err == nil {
		checkPrimary(r, addrs, states)
	}
	return err
}

// splitHosts returns the URL's servers, and for each a configuration that connects only to that server.
func splitHosts(config *pgx.ConnConfig) (addrs []string, configs []*pgx.ConnConfig) {
	first := &pgconn.FallbackConfig{Host: config.Host, Port: config.Port, TLSConfig: config.TLSConfig}
	for _, f := range append([]*pgconn.FallbackConfig{first}, config.Fallbacks...) {
		addr := net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port)))
		if i := slices.Index(addrs, addr); i >= 0 { // sslmode=prefer tries a server twice
			configs[i].Fallbacks = append(configs[i].Fallbacks, f)
			continue
		}
		one := config.Copy()
		one.Host, one.Port, one.TLSConfig, one.Fallbacks, one.ValidateConnect = f.Host, f.Port, f.TLSConfig, nil, nil
		addrs, configs = append(addrs, addr), append(configs, one)
	}
	return addrs, configs
}

// openMember opens a pool of one connection.
func (c *connector) openMember(ctx context.Context, m *checkup.Member, config *pgx.ConnConfig) (*sql.DB, error) {
	config.TLSConfig = m.WatchTLS(config.TLSConfig)
	for _, f := range config.Fallbacks {
		f.TLSConfig = m.WatchTLS(f.TLSConfig)
	}
	db := sql.OpenDB(loginConnector{stdlib.GetConnector(*config)})
	db.SetMaxOpenConns(1)
	service := c.service()
	service.Servers = slices.DeleteFunc(service.Servers, func(server string) bool { return server != m.Addr })
	if err := c.ping(ctx, db, service, 0); err != nil {
		if sqlState(err) == tooManyConnections {
			m.NoFreeConnection()
		}
		return nil, oneline.Join(err, db.Close())
	}
	return db, nil
}

// A server is one host that Diagnose checks.
type server struct {
	*checkup.Member
	db    *sql.DB
	table string
}

// A serverState is the role of a server.
type serverState struct {
	known    bool // the server has answered
	readOnly bool
	standby  bool
	started  string // identifies the server behind an address
}

// settingsQuery reads only what every user may read. It reports synchronous_commit as it applies to the driver's transactions.
const settingsQuery = `SELECT current_setting('server_version'), current_setting('fsync'),
	CASE WHEN current_setting('synchronous_commit') = 'off' AND has_function_privilege('set_config(text, text, boolean)', 'EXECUTE')
		THEN 'on' ELSE current_setting('synchronous_commit') END,
	current_setting('synchronous_standby_names'), pg_is_in_recovery(),
	current_setting('transaction_read_only') = 'on', (pg_postmaster_start_time() AT TIME ZONE 'UTC')::text,
	(SELECT sum(numbackends) FROM pg_stat_database)::bigint,
	current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int,
	(SELECT count(*) FROM pg_stat_activity WHERE usename = session_user), (SELECT rolconnlimit FROM pg_roles WHERE rolname = session_user),
	(SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()), (SELECT datconnlimit FROM pg_database WHERE datname = current_database())`

func (s server) checkSettings(ctx context.Context) (state serverState) {
	s.ReadClock(func() (time.Time, error) {
		var micros int64
		err := s.db.QueryRowContext(ctx, "SELECT "+clockToken).Scan(&micros)
		return time.UnixMicro(micros), Fault(err)
	})
	var version, fsync, commit, standbys string
	all, role, database := checkup.Limit{Setting: "max_connections"}, checkup.Limit{Setting: "the role's CONNECTION LIMIT"},
		checkup.Limit{Setting: "the database's CONNECTION LIMIT"}
	err := s.db.QueryRowContext(ctx, settingsQuery).Scan(&version, &fsync, &commit, &standbys, &state.standby, &state.readOnly,
		&state.started, &all.Used, &all.Max, &role.Used, &role.Max, &database.Used, &database.Max)
	if err != nil {
		for _, id := range []checkup.ID{checkup.Version, checkup.ReadOnly, checkup.Durability, checkup.Replication, checkup.ConnectionLimit} {
			s.Unknown(id, Fault(err), "")
		}
		return serverState{}
	}
	s.CheckVersion(checkup.Version, "PostgreSQL", version)
	s.CheckConnections(connectionsPerClient, all, role, database)
	switch {
	case fsync == "off":
		s.Add(checkup.Durability, checkup.Warning, "set fsync = on", "fsync is off, so %s", checkup.CrashRisk)
	case commit == "off":
		s.Add(checkup.Durability, checkup.Warning, "set synchronous_commit = on, at least for this role",
			"synchronous_commit is off, and the role may not call set_config to override it, so %s", checkup.CrashRisk)
	default:
		s.OK(checkup.Durability, "every commit is synced to disk")
	}
	if state.standby {
		s.checkStandby(ctx)
	} else {
		s.checkReplication(ctx, standbys, commit)
	}
	state.known = true
	return state
}

// checkPrimary checks that exactly one of the URL's servers accepts writes.
func checkPrimary(r *checkup.Report, addrs []string, states []serverState) {
	primaries := make([]string, len(states))
	var known, writable, primary bool
	for i, state := range states {
		known, primary = known || state.known, primary || state.known && !state.standby
		if state.known && !state.readOnly {
			primaries[i], writable = "the primary that started at "+state.started, true
		}
	}
	switch {
	case !known: // each server has a finding
	case writable:
		r.OK(checkup.ReadOnly, "the server is not read-only")
	case primary:
		r.Add(checkup.ReadOnly, checkup.Critical, "turn off default_transaction_read_only for the server, the database and the role",
			"the primary is read-only, so no lock can be acquired")
	default:
		r.Add(checkup.ReadOnly, checkup.Critical, "add the primary to the URL, or restore it", "only a standby responds, so no lock can be acquired")
	}
	r.SameCluster(addrs, primaries)
}

// checkPooler reads PgBouncer's version, which only its admin console reports.
func (s server) checkPooler(ctx context.Context, config *pgx.ConnConfig) {
	console := config.Config.Copy()
	console.Database, console.RuntimeParams = "pgbouncer", nil
	conn, err := login(ctx, pgconn.ConnectConfig, console)
	if err != nil {
		s.Unknown(checkup.PoolerVersion, errors.New("cannot log in to PgBouncer's admin console: "+rootCause(err).Error()),
			"add the user to PgBouncer's stats_users; ignore this check if the pooler is not PgBouncer")
		return
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was sent
	if version, ok := strings.CutSuffix(conn.ParameterStatus("server_version"), "/bouncer"); ok {
		s.CheckVersion(checkup.PoolerVersion, "PgBouncer", version)
	} else {
		s.Unknown(checkup.PoolerVersion, errors.New("the pooler is not PgBouncer"), "ignore this check")
	}
}
