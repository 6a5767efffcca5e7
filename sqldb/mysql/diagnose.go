package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/sqldb"
)

const connectionsPerClient = 5

// Diagnose implements "lockctl doctor", and is not intended for other programs. It only reads.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	t, o, err := resolveURL(rawURL, &sqldb.Options{Existing: true, Warn: r.Warn})
	if err != nil {
		return err
	}
	table, err := o.TableName()
	if err != nil {
		return err
	}
	r.Start("mysql", o.Lease.TTL)
	return r.Each(ctx, []string{t.config.Addr}, func(ctx context.Context, m *checkup.Member) error {
		t.config.TLS = m.WatchTLS(t.config.TLS)
		if t.certificates != nil {
			t.certificates = tlsconfig.Fixed(t.config.TLS)
		}
		db, err := t.open(t.config.Params)
		if err != nil {
			return err
		}
		defer db.Close()
		db.SetMaxOpenConns(1)
		if err := t.connect(ctx, 0, func(ctx context.Context) error { return fault(db.PingContext(ctx)) }); err != nil {
			if tooManyConnections(err) {
				m.NoFreeConnection()
			}
			return err
		}
		s := server{Member: m, db: db, table: table}
		s.checkSettings(ctx)
		s.checkTable(ctx, o)
		s.checkDuplicates(ctx)
		return nil
	})
}

// fault converts an error from the server to the corresponding error of package recipes.
func fault(err error) error { return sqldb.Fault(cmp.Or(classify(err), err)) }

// A server is the server that Diagnose checks.
type server struct {
	*checkup.Member
	db    *sql.DB
	table string

	settings, status map[string]string // by name in lower case
}

func (s *server) checkSettings(ctx context.Context) {
	s.ReadClock(func() (time.Time, error) {
		var micros int64
		err := s.db.QueryRowContext(ctx, "SELECT "+clockToken).Scan(&micros)
		return time.UnixMicro(micros), fault(err)
	})
	var err error
	s.settings, err = variables(ctx, s.db, "SHOW VARIABLES")
	if err == nil {
		s.status, err = variables(ctx, s.db, "SHOW GLOBAL STATUS")
	}
	if err != nil {
		for _, id := range []checkup.ID{checkup.Version, checkup.ReadOnly, checkup.Durability, checkup.Replication, checkup.ConnectionLimit} {
			s.Unknown(id, fault(err), "")
		}
		return
	}
	product := "MySQL"
	if strings.Contains(s.settings["version"], "MariaDB") {
		product = "MariaDB"
	}
	s.CheckVersion(checkup.Version, product, s.settings["version"])
	s.checkReadOnly()
	s.checkDurability()
	s.checkReplication(ctx)
	s.checkConnections(ctx)
}

func (s *server) checkReadOnly() {
	for _, name := range []string{"innodb_read_only", "super_read_only", "read_only", "transaction_read_only", "tx_read_only"} {
		if value := s.settings[name]; value != "" && value != "OFF" {
			s.Add(checkup.ReadOnly, checkup.Critical, "use the address of the primary, or turn off "+name,
				"%s is on, so the server refuses locks, except from a user who may override it", name)
			return
		}
	}
	s.OK(checkup.ReadOnly, "the server is not read-only")
}

func (s *server) checkDurability() {
	const flush = "innodb_flush_log_at_trx_commit"
	switch value := s.settings[flush]; {
	case value == "":
		s.Unknown(checkup.Durability, errors.New("the server does not report "+flush), "check the setting yourself")
	case value == "0" || value == "2":
		s.Add(checkup.Durability, checkup.Warning, "set "+flush+" = 1", "%s is %s, so %s", flush, value, checkup.CrashRisk)
	case s.settings["log_bin"] == "ON" && s.settings["sync_binlog"] != "1":
		s.Add(checkup.Durability, checkup.Warning, "set sync_binlog = 1", "sync_binlog is %s, so %s", s.settings["sync_binlog"], checkup.CrashRisk)
	default:
		s.OK(checkup.Durability, "every commit is synced to disk")
	}
}

func (s *server) checkConnections(ctx context.Context) {
	all, user := checkup.Limit{Setting: "max_connections"}, checkup.Limit{Setting: "max_user_connections"}
	const own = `SELECT @@max_user_connections, COUNT(*) FROM information_schema.processlist WHERE user = SUBSTRING_INDEX(USER(), '@', 1)`
	err := fault(s.db.QueryRowContext(ctx, own).Scan(&user.Max, &user.Used))
	if err == nil {
		all.Max, err = strconv.ParseInt(s.settings["max_connections"], 10, 64)
	}
	if err == nil {
		all.Used, err = strconv.ParseInt(s.status["threads_connected"], 10, 64)
	}
	if err != nil {
		s.Unknown(checkup.ConnectionLimit, err, "")
		return
	}
	s.CheckConnections(connectionsPerClient, all, user)
}
