package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// URL parameters for Sentinel credentials.
const (
	sentinelUser         = "sentinel-user"
	sentinelPasswordFile = "sentinel-password-file"
)

const (
	defaultPort         = "6379"
	defaultSentinelPort = "26379"
)

// foreignParams translates the parameters of other Redis clients.
var foreignParams = backendurl.Table{
	"username":                     backendurl.Rename("user"),
	"database virtual_host":        backendurl.Rename("db"),
	"keyPrefix":                    backendurl.Rename("prefix"),
	"master_name sentinelMasterId": backendurl.Rename("master"),
	"sentinelUsername":             backendurl.Rename(sentinelUser),
	"path unix_socket_path":        backendurl.Rename("socket"),

	"addr":             backendurl.Refuse("list the servers before the path, as in redis://a:6379,b:6379?cluster=true"),
	"sentinelPassword": backendurl.Refuse("set sentinel-user=default, and either sentinel-password-file=FILE or LOCKCTL_SENTINEL_PASSWORD"),

	// redis-py and Django
	"socket_timeout socket_connect_timeout socket_keepalive socket_read_size retry_on_timeout retry_on_error": backendurl.Ignore,
	"health_check_interval max_connections decode_responses encoding encoding_errors client_class":            backendurl.Ignore,
	"client_name lib_name lib_version protocol timeout":                                                       backendurl.Ignore,
	// ioredis
	"family connectionName connectTimeout commandTimeout keepAlive noDelay lazyConnect maxRetriesPerRequest": backendurl.Ignore,
	"enableReadyCheck enableOfflineQueue enableAutoPipelining autoResubscribe showFriendlyErrorStack":        backendurl.Ignore,
	// go-redis
	"dial_timeout read_timeout write_timeout max_retries min_retry_backoff max_retry_backoff max_redirects": backendurl.Ignore,
	"pool_fifo pool_size pool_timeout min_idle_conns max_idle_conns max_active_conns":                       backendurl.Ignore,
	"conn_max_idle_time conn_max_lifetime idle_timeout read_only route_by_latency route_randomly":           backendurl.Ignore,
}

// A target is a parsed Redis or Redlock URL.
type target struct {
	backendurl.URL
	master, prefix   string
	cluster          bool
	poll             time.Duration
	accept           []string
	db               int
	password         *reload.Password
	sentinelPassword *reload.Password  // the Sentinels' password, or nil
	tls              *tlsconfig.Loader // nil without TLS

	// userMayBePassword specifies that the URL has the form redis://TEXT@host, in which redis-cli reads TEXT as the
	// password. Errors must then omit the user.
	userMayBePassword bool
}

func invalidURL(format string, args ...any) error {
	return &recipes.InvalidError{Field: "URL", Problem: fmt.Sprintf(format, args...)}
}

// deploymentParams are the parameters of a redis:// URL that a redlock:// URL lacks.
var deploymentParams = []string{backendurl.LeasesParam, "master", "cluster", "socket", sentinelUser, sentinelPasswordFile}

func syntaxOf(scheme string, more []string) backendurl.Syntax {
	return backendurl.Syntax{
		Scheme: scheme, TLSScheme: scheme + "s", DefaultPort: portFor,
		Params: slices.Concat(more, []string{"poll", "prefix", backendurl.AcceptParam, "db", "password"}), Foreign: foreignParams,
	}
}

// parseTarget parses a URL with the given scheme, or with its TLS variant, which ends in "s". It accepts the parameters
// in more in addition to the common ones.
func parseTarget(raw, scheme string, more ...string) (*target, error) {
	syntax := syntaxOf(scheme, more)
	u, err := syntax.Parse(raw)
	if err != nil {
		return nil, err
	}
	if _, err := backendurl.SelectsLeases(raw); err != nil {
		return nil, err
	}
	_, userinfo := backendurl.CutUserinfo(raw)
	t := &target{URL: u, userMayBePassword: userinfo.Username() != "" && !u.HasPassword()}
	for name := range t.DriverParams {
		if !slices.Contains(syntax.Params, name) { // translated to a parameter that Redlock lacks
			return nil, invalidURL("sets %s, which %s:// does not support", name, scheme)
		}
	}
	t.master, t.prefix = t.DriverParams["master"], t.DriverParams["prefix"]
	if text := t.DriverParams["poll"]; text != "" {
		t.poll, err = parse.PositiveDuration(text)
		if err != nil {
			return nil, invalidURL("has an invalid poll %.60q: %v", text, err)
		}
	}
	t.accept, err = backendurl.ParseAccept(t.DriverParams[backendurl.AcceptParam], allRisks)
	if err != nil {
		return nil, err
	}
	t.cluster, err = parse.Bool(cmp.Or(t.DriverParams["cluster"], "false"))
	if err != nil {
		return nil, invalidURL("has an invalid cluster value %.60q: expected true or false", t.DriverParams["cluster"])
	}
	t.db, err = parseDatabase(strings.TrimPrefix(t.Root, "/"), t.DriverParams["db"])
	if err != nil {
		return nil, err
	}
	if t.User == "" && t.HasPassword() {
		t.User = "default" // the user that requirepass applies to
	}
	t.password, err = t.Password()
	if err != nil {
		return nil, err
	}
	if t.DriverParams[sentinelUser] != "" {
		t.sentinelPassword, err = backendurl.ReadPassword(t.DriverParams[sentinelPasswordFile], "LOCKCTL_SENTINEL_PASSWORD")
		if err != nil {
			return nil, err
		}
	}
	t.tls, err = t.LoadTLS()
	if err == nil && t.sendsClearText() {
		err = t.CheckClearText(t.Servers...)
	}
	return t, err
}

func portFor(params backendurl.Params) string {
	if params.Has("master") {
		return defaultSentinelPort
	}
	return defaultPort
}

// parseDatabase returns the database number that the URL's path or its db parameter selects.
func parseDatabase(path, param string) (int, error) {
	if path != "" && param != "" && path != param { // other clients disagree on which one wins
		return 0, invalidURL("selects one database in its path and another with db: remove one of them")
	}
	db, err := parse.Int(cmp.Or(path, param, "0"))
	if err != nil || db < 0 {
		return 0, invalidURL("has an invalid database: expected a non-negative integer; for a Unix socket, use redis:///0?socket=PATH")
	}
	return db, nil
}

// apply validates the combination of URL parameters, and fills in the unset fields of o.
func (t *target) apply(o *Options) error {
	switch {
	case t.cluster && t.master != "":
		return invalidURL("must not set both master and cluster")
	case t.master == "" && (t.DriverParams[sentinelUser] != "" || t.DriverParams[sentinelPasswordFile] != ""):
		return invalidURL("has Sentinel credentials but no master name: add master=NAME")
	case t.DriverParams[sentinelUser] == "" && t.DriverParams[sentinelPasswordFile] != "":
		return invalidURL("sets %s without %s", sentinelPasswordFile, sentinelUser)
	case backendurl.Network(t.Servers[0]) == "unix" && (t.cluster || t.master != ""):
		return invalidURL("has a Unix socket, which works only with a single server: use host:port for Sentinel and Redis Cluster")
	case t.cluster && t.db != 0:
		return invalidURL("selects database %d, but Redis Cluster supports only database 0", t.db)
	case len(t.Servers) > 1 && t.master == "" && !t.cluster:
		return invalidURL("lists several servers: add master=NAME for Sentinel or cluster=true for Redis Cluster, or use redlock:// for independent servers")
	}
	t.applyCommon(o)
	return o.checkAccept()
}

func (t *target) applyCommon(o *Options) {
	if o.Prefix == "" {
		o.Prefix = t.prefix
	}
	if o.Accept == nil {
		o.Accept = t.accept
	}
	t.TTL.Default(&o.Lease.TTL, &o.Lease.MaxTTL)
	if o.Lease.Poll == 0 {
		o.Lease.Poll = t.poll
	}
}
