package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/ratelimit"
)

const acquirePath, releasePath, takePath = "/api/v1/acquire", "/api/v1/release", "/api/v1/take"

// requestGroup returns the scenarios that measure the time per request.
func requestGroup() group {
	const try, wait, waitID, gateway = "lockctl, try", "lockctl, wait", "lockctl, wait and id", "etcd gateway"
	const hashed, inFile, empty = "lockctl, sha256 token", "lockctl, file token", "empty Echo handler"
	return group{"etcd", "etcd with its gateway", 1, startGatewayEtcd, []scenario{
		{"cycle", "one client acquires and releases a lock", "cycle", 1, []contender{
			{try, report.Ours, overHTTP(onConsole(false), apiCycle(func() string { return "" }))},
			{wait, report.Ours, overHTTP(onConsole(false), apiCycle(func() string { return `,"wait":"10m"` }))},
			{waitID, report.Ours, overHTTP(onConsole(false), apiCycle(waitWithID))},
			{gateway, report.Peer, overHTTP(onGateway, gatewayCycle)},
		}, []report.Goal{report.PairAtMost(try, 1.5, gateway), report.PairAtMost(wait, 1.5, gateway), report.PairAtMost(waitID, 1.5, gateway)}},
		{"take", "32 clients take rate-limit tokens from one key", "decision", 32, []contender{
			{hashed, report.Ours, overHTTP(withLimiter(onConsole(false)), takeOnce)},
			{inFile, report.Ours, overHTTP(withLimiter(onConsole(true)), takeOnce)},
			{empty, report.Floor, overHTTP(onEcho, takeOnce)},
		}, []report.Goal{report.PairAtMost(hashed, 2, empty), report.PairAtMost(inFile, 2, empty)}},
	}}
}

// A startFunc returns a contender's server. Its process is nil if the server is the backend itself.
type startFunc func(context.Context, benchEnv) (*apiServer, error)

// An httpOperation runs one operation on the named lock or limiter. It calls granted as a cycleFunc does.
type httpOperation func(c *apiConn, name string, granted func()) error

// ownRootURL gives each console its own root, so that it does not watch the other contenders' locks.
func ownRootURL(env benchEnv) string { return etcdURL(env) + "/" + env.name }

func onConsole(tokenInFile bool) startFunc {
	return func(ctx context.Context, env benchEnv) (*apiServer, error) {
		return startLockAPI(ctx, env.workspace, ownRootURL(env), tokenInFile)
	}
}

func onGateway(_ context.Context, env benchEnv) (*apiServer, error) {
	return &apiServer{addr: env.backend.addrs()[0]}, nil
}

// onEcho returns a server with an unused API token, so that its requests have the same headers as the console's.
func onEcho(ctx context.Context, _ benchEnv) (*apiServer, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startAPIServer(ctx, takePath, rand.Text()+rand.Text(), func(addr string) *exec.Cmd { return exec.Command(self, serveEchoCommand, addr) })
}

// withLimiter creates a limiter that admits every request, and then calls start.
func withLimiter(start startFunc) startFunc {
	return func(ctx context.Context, env benchEnv) (*apiServer, error) {
		client, err := lockctl.Dial(ctx, ownRootURL(env), nil)
		if err != nil {
			return nil, err
		}
		defer client.Close()
		if _, err := ratelimit.Set(ctx, client, env.name, ratelimit.Config{Rate: ratelimit.PerSecond(busyRate)}); err != nil {
			return nil, err
		}
		return start(ctx, env)
	}
}

func waitWithID() string { return `,"wait":"10m","id":"` + rand.Text() + `"` }

// acquireBody returns the body of an acquire request. more holds additional fields, each with a leading comma.
func acquireBody(name, more string) string { return `{"name":"` + name + `","ttl":"30s"` + more + `}` }

func apiCycle(more func() string) httpOperation {
	return func(c *apiConn, name string, granted func()) error {
		var reply struct {
			Key      string
			Released bool
		}
		if err := c.post(acquirePath, acquireBody(name, more()), &reply); err != nil {
			return err
		}
		granted()
		if err := c.post(releasePath, `{"key":"`+reply.Key+`"}`, &reply); err != nil || reply.Released {
			return err
		}
		return errors.New("the hold was gone before its release")
	}
}

func gatewayCycle(c *apiConn, name string, granted func()) error {
	var lease struct{ ID string }
	if err := c.post("/v3/lease/grant", `{"TTL":30}`, &lease); err != nil {
		return err
	}
	if err := c.post("/v3/lock/lock", fmt.Sprintf(`{"name":%q,"lease":%q}`, base64.StdEncoding.EncodeToString([]byte(name)), lease.ID), nil); err != nil {
		return err
	}
	granted()
	return c.post("/v3/lease/revoke", `{"ID":"`+lease.ID+`"}`, nil)
}

func takeOnce(c *apiConn, name string, granted func()) error {
	defer granted()
	return c.post(takePath, `{"name":"`+name+`","key":"tenant"}`, nil)
}

// An httpRunner is a clientSet that also measures its server's CPU time. Unlike the throughput, that
// time does not include the clients' work.
type httpRunner struct {
	clientSet
	server     *process // nil if the server is the backend
	cpuTime    time.Duration
	operations int
}

func (r *httpRunner) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	if r.server == nil {
		return r.clientSet.measure(ctx, d)
	}
	before, _ := r.server.cpu()
	times, err := r.clientSet.measure(ctx, d)
	after, _ := r.server.cpu()
	r.cpuTime, r.operations = r.cpuTime+after-before, r.operations+len(times)
	return times, err
}

func (r *httpRunner) stats() (stats []report.Count) {
	if len(r.cycles) == 1 {
		stats = r.clientSet.stats()
	}
	if r.cpuTime > 0 {
		stats = append(stats, report.Count{Name: "server CPU, µs", Value: float64(r.cpuTime.Microseconds()) / float64(r.operations)})
	}
	return stats
}

func overHTTP(start startFunc, operation httpOperation) openFunc {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		server, err := start(ctx, env)
		if err != nil {
			return nil, err
		}
		r := &httpRunner{server: server.process}
		if server.process != nil {
			r.closers = append(r.closers, server.terminate)
		}
		for range env.clients {
			conn, err := dialAPI(ctx, server.addr, server.secret)
			if err != nil {
				return nil, errors.Join(err, r.close())
			}
			r.closers = append(r.closers, conn.Close)
			r.cycles = append(r.cycles, func(_ context.Context, granted func()) error { return operation(conn, env.name, granted) })
		}
		return r, nil
	}
}
