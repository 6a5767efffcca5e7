package postgres

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// A connector makes connections by a URL. Each reads the files that it names, which may have
// been renewed; while one is of no use, what it had before counts.
type connector struct {
	source *sqldb.Source

	mu   sync.Mutex
	last *pgx.ConnConfig
}

func newConnector(source *sqldb.Source) (*connector, error) {
	c := &connector{source: source}
	config, err := c.parse()
	if err != nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: problem(source.URL(), err)}
	}
	c.last = config
	return c, nil
}

// problem says what pgx doesn't take of a URL, and why. Its own error repeats the URL, and not
// always the name of the parameter.
func problem(u *url.URL, err error) string {
	where := "was rejected by pgx"
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if _, alone := pgx.ParseConfig("postgres://localhost/?" + parameter); alone != nil {
			name, _, _ := strings.Cut(parameter, "=")
			where, err = "has an invalid "+name, alone
			break
		}
	}
	if why := errors.Unwrap(err); why != nil {
		return where + ": " + why.Error()
	}
	return where
}

// parse reads the URL. User and password may be those that pgx finds in the environment.
func (c *connector) parse() (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(c.source.URL().String())
	if err != nil {
		return nil, err
	}
	config.Password = c.source.Password(config.Password)
	if config.StatementCacheCapacity == 0 && config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		config.DefaultQueryExecMode = pgx.QueryExecModeExec // pgx refuses the default then
	}
	return config, nil
}

// config is the configuration for a connection that is made now.
func (c *connector) config() *pgx.ConnConfig {
	c.mu.Lock()
	defer c.mu.Unlock()
	if config, err := c.parse(); err == nil {
		c.last = config
	}
	return c.last.Copy()
}

// open returns a pool of connections: to a server that takes writes or, as locks can be listed
// there too, to another if there is none.
func (c *connector) open() *sql.DB {
	return sql.OpenDB(preferring{c.to(pgconn.ValidateConnectTargetSessionAttrsReadWrite), c.to(nil)})
}

// to connects to servers that are such, unless the URL says which by target_session_attrs.
func (c *connector) to(such pgconn.ValidateConnectFunc) driver.Connector {
	return stdlib.GetConnector(*c.config(), stdlib.OptionBeforeConnect(func(_ context.Context, config *pgx.ConnConfig) error {
		*config = *c.config()
		if config.ValidateConnect == nil {
			config.ValidateConnect = such
		}
		return nil
	}))
}

// preferring connects to others where there are only such that take no writes.
type preferring struct {
	driver.Connector
	others driver.Connector
}

// Connect implements driver.Connector.
func (p preferring) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if errors.Is(err, pgconn.ErrReadOnlyConnection) {
		return p.others.Connect(ctx)
	}
	return conn, err
}

// connect opens a connection for LISTEN. Only the primary sends notifications.
func (c *connector) connect(ctx context.Context) (*pgx.Conn, error) {
	config := c.config()
	if config.ValidateConnect == nil {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	return pgx.ConnectConfig(ctx, config)
}

// service is what the URL names, for errors.
func (c *connector) service() reach.Service {
	config := c.config()
	s := reach.Service{Protocol: reach.PostgreSQL, TLS: config.SSLNegotiation == "direct"}
	add := func(host string, port uint16) {
		server := net.JoinHostPort(host, strconv.Itoa(int(port)))
		if !strings.HasPrefix(host, "/") && !slices.Contains(s.Servers, server) { // a socket in the file system
			s.Servers = append(s.Servers, server)
		}
	}
	add(config.Host, config.Port)
	for _, other := range config.Fallbacks {
		add(other.Host, other.Port)
	}
	return s
}

// warn tells if a password goes to another machine in the clear.
func (c *connector) warn(tell func(problem string)) {
	if config := c.config(); config.Password != "" && config.TLSConfig == nil {
		backendurl.WarnUnprotected(tell, c.service().Servers, "sslmode=verify-full")
	}
}

// innermost is what an error has come from.
func innermost(err error) error {
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err
}

// explained is an error without how pgx has connected, and with what to do about a password, of which
// the server tells nothing.
func (c *connector) explained(err error) error {
	config, code := c.config(), codeOf(err)
	switch failed := (*pgconn.ConnectError)(nil); {
	case errors.Is(err, recipes.ErrInvalid):
		return err
	case code == "" && errors.As(err, &failed):
		return &reach.Error{Text: innermost(failed).Error(), Kind: recipes.ErrUnavailable, Cause: err}
	case code == wrongPassword && config.Password == "":
		return reach.Denied(err, fmt.Sprintf("user %q requires a password: %s", config.User, backendurl.GivePassword))
	case code == wrongPassword:
		return reach.Denied(err, fmt.Sprintf("wrong password for user %q, or the user does not exist", config.User))
	case code == "42501": // insufficient privilege: the text says what for
		return reach.Answered(err, err.Error())
	case code != "":
		return reach.Answered(err, message(err))
	}
	return err
}
