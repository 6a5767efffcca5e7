package proxytest

import (
	"fmt"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// A store is what the replicas of the lock API share. The URL that start returns is ready for another parameter.
type store struct {
	name  string
	start func(*testing.T) (url string, restart func(testing.TB))
}

var stores = []store{
	{"etcd", func(t *testing.T) (string, func(testing.TB)) {
		s := etcdtest.Start(t)
		return "etcd://" + s.Addr() + "?", s.Restart
	}},
	{"zookeeper", func(t *testing.T) (string, func(testing.TB)) {
		s := zkserver.Start(t, 1)
		return "zk://" + s.Addrs()[0] + "?", s.Restart
	}},
	{"postgres", func(t *testing.T) (string, func(testing.TB)) {
		s := pgserver.Start(t)
		return s.Database(t) + "&", s.Restart
	}},
	{"redis", func(t *testing.T) (string, func(testing.TB)) {
		s := redisserver.Start(t)
		return "redis://" + s.Addr() + "?", s.Restart
	}},
}

// use starts the store as the deployment's backend, with a TTL for sessions.
func (s store) use(d *deployment, ttl string) (restart func(testing.TB)) {
	url, restart := s.start(d.t)
	d.env = append(d.env, "LOCKCTL_BACKEND="+url+"ttl="+ttl)
	return restart
}

// A balancer runs in front of two addresses.
type balancer struct {
	name  string
	start func(d *deployment, first, second string) (url string)
}

var balancers = []balancer{{"nginx", (*deployment).startImpatientNginx}, {"haproxy", (*deployment).startHAProxy}}

// startImpatientNginx runs the documented nginx, and makes it end a request that is silent for 3 seconds.
func (d *deployment) startImpatientNginx(first, second string) string {
	cert, key := d.ca.Server(d.t)
	d.runNginx(edit(d.t, documented(d.t, httpGuide, "(?s)```nginx\n(.*?)```"), "10.0.0.11:8700", first, "10.0.0.12:8700", second,
		"/etc/ssl/locks.example.com.crt", cert, "/etc/ssl/locks.example.com.key", key, "proxy_pass", "proxy_read_timeout 3s; proxy_pass"))
	return "https://127.0.0.1:" + d.port
}

// haproxyConfig has Debian's defaults. Without "option abortonclose", HAProxy hides a caller's disconnect from the server.
const haproxyConfig = `defaults
	mode http
	timeout connect 5s
	timeout client 50s
	timeout server 50s
listen lockctl
	bind 127.0.0.1:%s
	server first %s
	server second %s
`

func (d *deployment) startHAProxy(first, second string) string {
	haproxy := testserver.Find(d.t, "haproxy", "/usr/sbin/haproxy")
	d.write("haproxy.cfg", fmt.Sprintf(haproxyConfig, d.port, first, second))
	d.start("haproxy", haproxy+" -db -f haproxy.cfg", listening("127.0.0.1:"+d.port))
	return "http://127.0.0.1:" + d.port
}
