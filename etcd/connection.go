package etcd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/lockctl/lockctl/internal/connect/onecluster"
)

const (
	// problemMemory is how long the reason for leaving a member is considered current.
	problemMemory = 10 * time.Second
	// minBulkRead is the size in bytes that distinguishes part of a large reply from HTTP/2 pings and window updates,
	// which a stuck member or its proxy still sends.
	minBulkRead = 512
)

// A connection is the driver's own connection to the cluster. It leads to one member at a time, unlike the client
// library's default, which spreads requests over all members. A failed member therefore affects only its own clients,
// and any request or renewal reveals that the connection is dead, also for the watches, which send nothing.
//
// gRPC connects to the first server in the list that responds, and resolves its name for each attempt. The list may
// also be one load balancer in front of all members, in which case a new connection may reach another member.
type connection struct {
	setEndpoints func(...string) // gives gRPC a new list

	probeCredentials credentials.TransportCredentials // for the connections of dialSide
	auth             *authenticator
	guard            *onecluster.Guard // nil for a single server; see clusterid.go

	mu       sync.Mutex
	servers  []string // in order of preference
	open     []*trackedConn
	problems map[string]problem // by server
}

// A problem is the latest fault found in a member.
type problem struct {
	text string
	at   time.Time
}

// newConnection shuffles the servers, so that clients spread over the members.
func newConnection(servers []string) *connection {
	servers = slices.Clone(servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	c := &connection{servers: servers, problems: map[string]problem{}}
	c.guard = onecluster.New(servers, c.startSurvey)
	return c
}

// alternatives returns all servers in order of preference, with the given one last.
func (c *connection) alternatives(last string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append(without(c.servers, last), last)
}

// without returns a copy of servers that lacks server.
func without(servers []string, server string) []string {
	return slices.DeleteFunc(slices.Clone(servers), func(other string) bool { return other == server })
}

// current returns the connection that carries new requests, or nil. Others may be open while gRPC tries several servers
// at once, or drains a connection.
func (c *connection) current() *trackedConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range slices.Backward(c.open) {
		if conn.firstRead.Load() != 0 {
			return conn
		}
	}
	return nil
}

// recordProblem records a problem for summary, without leaving the member.
func (c *connection) recordProblem(conn *trackedConn, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problems[conn.server] = problem{text, time.Now()}
}

// leave closes conn, and makes gRPC try the server next first. Requests in flight fail, and the client library resumes its watches on
// the next connection.
func (c *connection) leave(conn *trackedConn, next, reason string) {
	servers := append([]string{next}, without(c.alternatives(conn.server), next)...)
	c.mu.Lock()
	c.servers, c.problems[conn.server] = servers, problem{reason, time.Now()}
	c.mu.Unlock()
	if len(servers) > 1 {
		c.setEndpoints(servers...)
	}
	conn.leftBecause.Store(&reason)
	_ = conn.Close() // gRPC's next read fails, and it reconnects
}

// summary lists the members that have recently failed, and how. It returns "" for a single server, whose
// errors need no summary, and for a nil connection.
func (c *connection) summary() string {
	if c == nil || c.guard == nil {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []string
	for server, p := range c.problems {
		if time.Since(p.at) < problemMemory {
			list = append(list, server+" "+p.text)
		}
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

// trackingCredentials captures gRPC's connections during the handshake. A custom dialer could do the same, but would
// replace gRPC's own, which supports proxies.
type trackingCredentials struct {
	credentials.TransportCredentials
	owner *connection
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *trackingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := c.owner.admit(ctx, authority); err != nil {
		return nil, nil, err
	}
	start := time.Now()
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	tracked := &trackedConn{Conn: conn, owner: c.owner, server: authority, createdAt: start}
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	c.owner.open = append(c.owner.open, tracked)
	return tracked, info, nil
}

// Clone implements credentials.TransportCredentials.
func (c *trackingCredentials) Clone() credentials.TransportCredentials {
	return &trackingCredentials{c.TransportCredentials.Clone(), c.owner}
}

// A trackedConn records when it has received data.
type trackedConn struct {
	net.Conn
	owner     *connection
	server    string
	createdAt time.Time

	firstRead, lastRead, lastBulkRead atomic.Int64 // as a time.Duration since createdAt; 0 until data arrives

	leftBecause atomic.Pointer[string] // set before leave closes the connection
	verified    atomic.Bool            // see connection.verify
}

// explain replaces the error that results from leave with the reason for leaving.
func (c *trackedConn) explain(err error) error {
	if reason := c.leftBecause.Load(); err != nil && reason != nil {
		return fmt.Errorf("disconnected from %s, which %s", c.server, *reason)
	}
	return err
}

func (c *trackedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	return n, c.explain(err)
}

func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		age := max(1, int64(time.Since(c.createdAt)))
		c.firstRead.CompareAndSwap(0, age)
		c.lastRead.Store(age)
		if n >= minBulkRead {
			c.lastBulkRead.Store(age)
		}
	}
	return n, c.explain(err)
}

func (c *trackedConn) Close() error {
	c.owner.mu.Lock()
	c.owner.open = slices.DeleteFunc(c.owner.open, func(other *trackedConn) bool { return other == c })
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

// describeDelay describes a member that has not answered a request since start.
func (c *trackedConn) describeDelay(start time.Time) string {
	if c.createdAt.Add(time.Duration(c.lastRead.Load())).After(start) {
		return "does not complete requests"
	}
	return "does not respond"
}

func (c *trackedConn) receivedBulkSince(t time.Time) bool {
	return c.createdAt.Add(time.Duration(c.lastBulkRead.Load())).After(t)
}
