package postgres

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/pooler"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// A connector opens connections for a URL. It rereads the files that the URL names for each connection, because they
// may have been rotated. While a file is unusable, it uses the last valid configuration.
type connector struct {
	target

	mu   sync.Mutex
	last *pgx.ConnConfig
}

// newConnector takes the arguments of parseTarget.
func newConnector(source *sqldb.Source, locks *sqldb.Options) (*connector, error) {
	t, err := parseTarget(source, locks)
	if err != nil {
		return nil, invalidURL(err)
	}
	config, err := t.parseConfig()
	if err != nil {
		return nil, invalidURL(err)
	}
	return &connector{target: t, last: config}, nil
}

// config returns the configuration for a new connection.
func (c *connector) config() *pgx.ConnConfig {
	c.mu.Lock()
	defer c.mu.Unlock()
	if config, err := c.parseConfig(); err == nil {
		c.last = config
	}
	config := c.last.Copy()
	config.OnNotice = recordUnreplicated
	protectPassword(&config.Config, backendurl.IsRemote)
	otherHost := func(f *pgconn.FallbackConfig) bool { return f.Host != config.Host || f.Port != config.Port }
	if config.ConnectTimeout == 0 && slices.ContainsFunc(config.Fallbacks, otherHost) {
		config.ConnectTimeout = hostTimeout
	}
	return config
}

// hostTimeout is the default connect_timeout of a URL with several hosts. pgx tries them in order, so without it, a
// silent host would use up every request's time and the new primary would never be reached.
const hostTimeout = 2 * time.Second

// open returns a connection pool that prefers a writable server. It falls back to a read-only server, which can still
// list locks.
func (c *connector) open() *sql.DB {
	db := sql.OpenDB(loginConnector{fallbackConnector{c.withValidator(requireWritable), c.withValidator(nil)}})
	sqldb.Bound(db)
	return db
}

// withValidator returns a driver.Connector that accepts only servers that pass validate, unless the URL sets
// target_session_attrs.
func (c *connector) withValidator(validate pgconn.ValidateConnectFunc) driver.Connector {
	return stdlib.GetConnector(*c.config(), stdlib.OptionBeforeConnect(func(_ context.Context, config *pgx.ConnConfig) error {
		*config = *c.config()
		if config.ValidateConnect == nil {
			config.ValidateConnect = validate
		}
		return nil
	}))
}

// A fallbackConnector uses its fallback if the embedded Connector finds only read-only servers.
type fallbackConnector struct {
	driver.Connector
	fallback driver.Connector
}

// Connect implements driver.Connector.
func (p fallbackConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := p.Connector.Connect(ctx)
	if errors.Is(err, errReadOnlyServer) {
		return p.fallback.Connect(ctx)
	}
	return conn, err
}

// connect opens a connection for LISTEN. Only the primary sends notifications.
func (c *connector) connect(ctx context.Context) (*pgx.Conn, error) {
	config := c.config()
	if config.ValidateConnect == nil {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	return login(ctx, pgx.ConnectConfig, config)
}

// service describes the URL's servers, for use in error messages.
func (c *connector) service() reach.Service {
	config := c.config()
	s := reach.Service{Protocol: reach.PostgreSQL, TLS: config.SSLNegotiation == "direct"}
	s.Full = func(err error) bool { return sqlState(err) == tooManyConnections }
	add := func(host string, port uint16) {
		server := net.JoinHostPort(host, strconv.Itoa(int(port)))
		if !strings.HasPrefix(host, "/") && !slices.Contains(s.Servers, server) { // a leading slash means a Unix socket
			s.Servers = append(s.Servers, server)
		}
	}
	add(config.Host, config.Port)
	for _, other := range config.Fallbacks {
		add(other.Host, other.Port)
	}
	return s
}

// ping opens a pool's first connection, and explains any failure. A timeout of 0 selects the default.
func (c *connector) ping(ctx context.Context, db *sql.DB, service reach.Service, timeout time.Duration) error {
	return c.tls.Explain(service.Connect(ctx, timeout, func(ctx context.Context) error {
		err := oneline.Error(db.PingContext(ctx))
		if err == nil {
			return nil
		}
		return c.explainError(Fault(err))
	}))
}

// tooManyConnections is the SQLSTATE code for the connection limits of the server, a database and a role.
const tooManyConnections = "53300"

// notAuthorized is the SQLSTATE code for a login that fails for a reason other than its password.
const notAuthorized = "28000"

// rootCause returns the innermost error that err wraps.
func rootCause(err error) error {
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err
}

// explainError strips pgx's connection details from an error, and adds advice to authentication errors, for which the
// server gives no details.
func (c *connector) explainError(err error) error {
	err = translatePoolerError(err)
	config, code := c.config(), sqlState(err)
	rejected := c.rejectedVariable(err)
	switch connectErr := (*pgconn.ConnectError)(nil); {
	case rejected != nil:
		return invalidURL(rejected)
	case errors.Is(err, errClearText):
		return invalidURL(errClearText)
	case errors.Is(err, recipes.ErrInvalid):
		return err
	case code == "" && errors.As(err, &connectErr):
		return &reach.Error{Text: rootCause(connectErr).Error(), Kind: recipes.ErrUnavailable, Cause: err}
	case code == wrongPassword && config.Password == "":
		return reach.Denied(err, fmt.Sprintf("user %q requires a password: %s", config.User, c.source.PasswordHint()))
	case code == wrongPassword:
		return reach.Denied(err, fmt.Sprintf("wrong password for user %q, or the user does not exist", config.User))
	case code == notAuthorized && config.TLSConfig == nil && !strings.HasPrefix(config.Host, "/") &&
		(strings.Contains(serverMessage(err), "pg_hba.conf") || serverMessage(err) == "SSL required"): // the latter is PgBouncer's
		return reach.Denied(err, serverMessage(err)+": if the server requires TLS, set sslmode=verify-full in the URL")
	case code == notAuthorized && strings.Contains(serverMessage(err), "certificate"): // the code has many other causes
		return reach.Denied(err, serverMessage(err)+": "+c.tls.ClientCertAdvice())
	case code == "42501": // insufficient privilege; the full text names the operation
		return reach.StoreError(err, err.Error())
	case pooler.Caused(err):
		return reach.StoreError(err, serverMessage(err)+": "+pooler.Advice)
	case readOnly(err): // the full text includes the remedy
		return reach.StoreError(err, err.Error())
	case code != "":
		return reach.StoreError(err, serverMessage(err))
	}
	return err
}
