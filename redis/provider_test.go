package redis_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tlstest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// startTLS returns a new server and the address of its TLS port.
func startTLS(t *testing.T, files testserver.TLS, args ...string) (*redisserver.Server, string) {
	port, err := freeport.Port()
	require.NoError(t, err)
	args = append(args, "--tls-port", strconv.Itoa(port), "--tls-cert-file", files.Cert, "--tls-key-file", files.Key)
	if files.ClientCA == "" {
		args = append(args, "--tls-auth-clients", "no")
	} else {
		args = append(args, "--tls-ca-cert-file", files.ClientCA)
	}
	return redisserver.Start(t, args...), "127.0.0.1:" + strconv.Itoa(port)
}

func TestSharedTLSParameters(t *testing.T) {
	t.Parallel()
	options := func(timeout time.Duration) redis.Options {
		return redis.Options{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: timeout}}}
	}
	start := func(scheme string, servers int) func(*testing.T, testserver.TLS) string {
		return func(t *testing.T, files testserver.TLS) string {
			addrs := make([]string, servers)
			for i := range addrs {
				_, addrs[i] = startTLS(t, files)
			}
			return scheme + strings.Join(addrs, ",")
		}
	}
	t.Run("Redis", func(t *testing.T) {
		tlstest.Run(t, tlstest.Store{Start: start("redis://", 1), Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			o := options(timeout)
			return redis.DialLeases(ctx, url, &o)
		}})
	})
	t.Run("Redlock", func(t *testing.T) {
		tlstest.Run(t, tlstest.Store{Start: start("redlock://", 3), Dial: func(ctx context.Context, url string, timeout time.Duration) (io.Closer, error) {
			return redis.DialRedlock(ctx, url, &redis.RedlockOptions{Options: options(timeout)})
		}})
	})
}

// TestForeignURLs checks that each URL stores its locks in database 3, under the expected key.
func TestForeignURLs(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "redis") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	socket := filepath.Join(dir, "redis.sock")
	var files testserver.TLS
	files.Cert, files.Key = testcert.SelfSigned(t)
	server, secure := startTLS(t, files, "--unixsocket", socket)
	require.NoError(t, server.Client(t).Do(t.Context(), "config", "set", "requirepass", "hunter2").Err())
	admin := goredis.NewClient(&goredis.Options{Addr: server.Addr(), Password: "hunter2", DB: 3})
	t.Cleanup(func() { require.NoError(t, admin.Close()) })
	expand := strings.NewReplacer("{plain}", server.Addr(), "{tls}", secure, "{socket}", socket, "{cert}", files.Cert).Replace

	for url, key := range map[string]string{
		"valkey://:hunter2@{plain}/3":                                                                   "job",
		"valkeys://default:hunter2@{tls}/3?tls=skip-verify":                                             "job",
		"rediss://:hunter2@{tls}/3?ssl_cert_reqs=none":                                                  "job",
		"rediss://:hunter2@{tls}/3?ssl_cert_reqs=CERT_NONE":                                             "job",
		"redis://:hunter2@{plain}/3?ssl_cert_reqs=none":                                                 "job",
		"rediss://:hunter2@{tls}/3?skip_verify=true&pool_size=5":                                        "job",
		"rediss://:hunter2@{tls}/3?tls=false&ssl_cert_reqs=none":                                        "job",
		"redis://:hunter2@{plain}/3?db=3&family=0&keyPrefix=app:":                                       "app:job",
		"redis://{plain}?db=3&username=default&password=hunter2":                                        "job",
		"unix://{socket}?db=3&password=hunter2":                                                         "job",
		"redis+socket://:hunter2@{socket}?virtual_host=3":                                               "job",
		"redis://:hunter2@/3?socket={socket}":                                                           "job",
		"redis://:hunter2@localhost:6379/3?path={socket}":                                               "job",
		"redis://:hunter2@{plain}/3?socket_timeout=5&decode_responses=True&health_check_interval=2":     "job",
		"rediss://:hunter2@{tls}/3?ssl_cert_reqs=required&ssl_ca_certs={cert}&ssl_check_hostname=False": "job",
	} {
		t.Run(url, func(t *testing.T) {
			client, err := redis.DialLeases(testwait.Context(t), expand(url), nil)
			require.NoError(t, err)
			defer func() { require.NoError(t, client.Close()) }()
			m, err := client.Mutex("job", nil)
			require.NoError(t, err)
			hold := locktest.Lock(t, m.TryLock)
			require.EqualValues(t, 1, admin.Exists(t.Context(), key).Val())
			require.NoError(t, hold.Unlock(testwait.Context(t)))
		})
	}
	for url, want := range map[string]string{
		"redis://{plain}?ssl_cert_req=none":               "did you mean ssl_cert_reqs?",
		"redis://{plain}?pasword=hunter2":                 "did you mean password?",
		"redis://{plain}/1?db=2":                          "remove one of them",
		"redis://{plain}?prefix=a&keyPrefix=b":            "contradict",
		"redis://:hunter2@{plain}?password=other":         "password twice",
		"redis://{plain}?socket={socket}":                 "both a host and a Unix socket",
		"redis:///?socket={socket}&cluster=true":          "only with a single server",
		"redis://{socket}":                                "socket=PATH",
		"rediss://{tls}?ssl=false":                        "contradict",
		"rediss://{tls}?ssl_validate_ocsp=true":           "revoked",
		"rediss://{tls}?ssl_cert_reqs=none&cacert={cert}": "contradict",
	} {
		_, err := redis.DialLeases(testwait.Context(t), expand(url), nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
		require.ErrorContains(t, err, want, url)
		require.NotContains(t, err.Error(), "hunter2")
	}
	_, err = redis.DialRedlock(testwait.Context(t), expand("redlock://{plain},{tls}?master_name=m"), nil)
	require.ErrorContains(t, err, "redlock:// does not support")
}
