package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A Protocol identifies a type of server. Its value is the name that error messages use.
type Protocol string

// The types of server. The unexported values are only results of probes.
const (
	Etcd       Protocol = "etcd"
	ZooKeeper  Protocol = "ZooKeeper"
	PostgreSQL Protocol = "PostgreSQL"
	MySQL      Protocol = "MySQL"
	Redis      Protocol = "Redis"
	DynamoDB   Protocol = "DynamoDB"   // uses HTTP
	Kubernetes Protocol = "Kubernetes" // uses HTTP

	webServer    Protocol = "a web server"
	tlsServer    Protocol = "a TLS server"
	mutualTLS    Protocol = "a TLS server that requests a client certificate"
	unresponsive Protocol = "an unresponsive server"
	closesConn   Protocol = "a server that closes the connection"
	unknown      Protocol = "an unknown server"

	readOnlyZooKeeper Protocol = "a read-only ZooKeeper server"
)

// schemes maps each store that a probe can detect to its URL scheme.
var schemes = map[Protocol]string{Etcd: "etcd", ZooKeeper: "zk", PostgreSQL: "postgres", MySQL: "mysql", Redis: "redis"}

const (
	dialTimeout     = time.Second
	probeTimeout    = 700 * time.Millisecond
	maxResponseSize = 4 << 10 // in bytes; more than enough to identify a server
)

// A diagnosis is the result of probing one server.
type diagnosis struct {
	server       string
	problem      string // format string with a %s for the servers; "" if no problem was found
	notListening bool   // the dial failed with an error other than a timeout
	silent       bool   // the server sent nothing, so the probe knows no more than the driver
	mismatch     bool   // the protocol or the TLS setting is wrong, which waiting will not fix
	wantsCert    bool   // the server requests a client certificate
	probed       bool   // the server accepted a connection
}

type diagnoses []diagnosis

// anyProbed reports whether any server accepted a connection and was therefore probed.
func (ds diagnoses) anyProbed() bool {
	for _, d := range ds {
		if d.probed {
			return true
		}
	}
	return false
}

// allFailed reports whether there is at least one server and every server has a problem.
func (ds diagnoses) allFailed() bool {
	for _, d := range ds {
		if d.problem == "" {
			return false
		}
	}
	return len(ds) > 0
}

// summary lists each distinct problem once, with the servers that have it.
func (ds diagnoses) summary() string {
	var problems []string
	servers := map[string][]string{}
	for _, d := range ds {
		if d.problem == "" {
			continue
		}
		if len(servers[d.problem]) == 0 {
			problems = append(problems, d.problem)
		}
		servers[d.problem] = append(servers[d.problem], d.server)
	}
	for i, problem := range problems {
		list := strings.Join(servers[problem], ", ")
		if len(servers[problem]) > 1 && strings.HasPrefix(problem, "%s ") { // the verb is singular
			list = "each of " + list
		}
		problems[i] = fmt.Sprintf(problem, list)
	}
	return strings.Join(problems, "; ")
}

// diagnose probes all servers concurrently.
func (s Service) diagnose(ctx context.Context) diagnoses {
	results := make(diagnoses, len(s.Servers))
	var wg sync.WaitGroup
	for i, server := range s.Servers {
		wg.Go(func() { results[i] = s.diagnoseServer(ctx, server) })
	}
	wg.Wait()
	return results
}

func (s Service) diagnoseServer(ctx context.Context, server string) diagnosis {
	d := diagnosis{server: server}
	conn, err := dial(ctx, server)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) { // accepted, then closed immediately
		d.probed = true
		d.problem, d.mismatch = s.problem(closesConn)
		return d
	}
	if err != nil {
		var netErr net.Error
		d.problem, d.notListening = "cannot reach %s: "+strings.ReplaceAll(dialFailure(err), "%", "%%"), !errors.As(err, &netErr) || !netErr.Timeout()
		d.silent = true
		return d
	}
	d.probed = true
	detected := s.identify(ctx, conn, server)
	d.wantsCert = detected == mutualTLS
	if d.wantsCert {
		detected = tlsServer
	}
	d.problem, d.mismatch = s.problem(detected)
	d.silent = detected == unresponsive
	return d
}

// problem returns the diagnosis.problem for a server of the detected type, and whether the problem is permanent.
func (s Service) problem(detected Protocol) (text string, permanent bool) {
	expected := detected == s.Protocol || detected == webServer && s.Protocol == DynamoDB
	switch {
	case detected == readOnlyZooKeeper && s.Protocol == ZooKeeper:
		return "%s is in read-only mode because it has lost contact with the quorum: restore a majority of the ensemble", false
	case detected == readOnlyZooKeeper:
		return s.problem(ZooKeeper)
	case detected == unknown, detected == tlsServer && s.TLS, expected && !s.TLS,
		detected == closesConn && s.Protocol == ZooKeeper: // the ZooKeeper driver's own error is more specific
		return "", false
	case detected == unresponsive:
		return "%s accepts connections but does not respond", false
	case detected == closesConn:
		return "%s accepts connections but closes them without responding", false
	case detected == tlsServer && s.TLSParam != "":
		return "%s requires TLS: add " + s.TLSParam + " to the URL", true
	case detected == tlsServer:
		return "%s expects an immediate TLS handshake, so it is probably not " + string(s.Protocol), true
	case expected:
		return "%s does not use TLS, but the URL requires it", true
	case detected == webServer: // an etcd server that is still starting also looks like this
		return "%s is a web server, not " + string(s.Protocol), s.Protocol != Etcd
	}
	return fmt.Sprintf("%%s is %s, not %s: use a URL that starts with %s://", detected, s.Protocol, schemes[detected]), true
}

func dial(ctx context.Context, server string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	network := "tcp"
	if isSocket(server) {
		network = "unix"
	}
	return new(net.Dialer).DialContext(ctx, network, server)
}

// isSocket reports whether server is the path of a Unix socket.
func isSocket(server string) bool { return strings.HasPrefix(server, "/") }

// dialFailure returns a short description of a dial error.
func dialFailure(err error) string {
	var dnsErr *net.DNSError
	var netErr net.Error
	var errno syscall.Errno
	switch {
	case errors.As(err, &dnsErr) && dnsErr.IsNotFound:
		return "no such host"
	case errors.As(err, &dnsErr):
		return "DNS lookup failed: " + dnsErr.Err
	case errors.As(err, &errno):
		return errno.Error()
	case errors.As(err, &netErr) && netErr.Timeout():
		return "connection timed out"
	}
	return err.Error()
}

// A probe is a request whose response identifies certain types of server.
type probe struct {
	request  string
	classify func(response string) Protocol
}

var (
	httpProbe = probe{"GET /version HTTP/1.0\r\n\r\n", classifyHTTPResponse}

	// zkProbe sends one of ZooKeeper's four-letter commands.
	zkProbe = probe{"srvr", func(response string) Protocol {
		if strings.HasPrefix(response, "Zookeeper version") && strings.Contains(response, "Mode: read-only") {
			return readOnlyZooKeeper
		}
		if strings.HasPrefix(response, "Zookeeper version") || strings.HasPrefix(response, "srvr is not executed") ||
			strings.HasPrefix(response, "This ZooKeeper instance") {
			return ZooKeeper
		}
		return unknown
	}}

	// postgresProbe sends an SSLRequest message.
	postgresProbe = probe{"\x00\x00\x00\x08\x04\xd2\x16\x2f", func(response string) Protocol {
		if response == "S" || response == "N" {
			return PostgreSQL
		}
		return unknown
	}}
)

// classifyHTTPResponse identifies a server by its response to an HTTP request. This also works for some other
// protocols: Redis and TLS servers reply with an error, and MySQL sends its greeting before it reads anything.
func classifyHTTPResponse(response string) Protocol {
	switch {
	case strings.HasPrefix(response, "HTTP/") && strings.Contains(response, "etcd"):
		return Etcd
	case strings.HasPrefix(response, "HTTP/") && strings.Contains(response, "HTTPS"),
		strings.HasPrefix(response, "\x15\x03"): // TLS alert
		return tlsServer
	case strings.HasPrefix(response, "HTTP/"):
		return webServer
	case strings.HasPrefix(response, "-"):
		return Redis
	case len(response) > 5 && response[3] == 0 && (response[4] == 10 || response[4] == 255): // greeting or error packet
		return MySQL
	}
	return unknown
}

// identify detects a server's protocol. It first sends the probe for the expected protocol over conn, so that a correct
// server does not log errors about foreign requests. If that is inconclusive, it runs the others on new connections.
func (s Service) identify(ctx context.Context, conn net.Conn, server string) Protocol {
	probes := []func(context.Context, net.Conn) Protocol{httpProbe.run, zkProbe.run, postgresProbe.run, probeTLS}
	first := map[Protocol]int{ZooKeeper: 1, PostgreSQL: 2}[s.Protocol]
	if s.TLS {
		first = 3
	}
	detected := probes[first](ctx, conn)
	if detected != unresponsive && detected != closesConn && detected != unknown {
		return detected
	}
	responses := make(chan Protocol, len(probes))
	for _, run := range slices.Delete(probes, first, first+1) {
		go func() { // awaited below
			if conn, err := dial(ctx, server); err == nil {
				responses <- run(ctx, conn)
				return
			}
			responses <- closesConn
		}()
	}
	for range len(probes) - 1 {
		switch response := <-responses; response {
		case unresponsive, closesConn:
		case unknown:
			if detected == unresponsive || detected == closesConn {
				detected = unknown
			}
		default:
			detected = response
		}
	}
	return detected
}

// run sends the probe, classifies the response and closes conn.
func (p probe) run(ctx context.Context, conn net.Conn) Protocol {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // unblocks the I/O below
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))          // if this fails, so does the write
	_, err := io.WriteString(conn, p.request)
	var response []byte
	for buf := make([]byte, maxResponseSize); err == nil && len(response) < maxResponseSize; {
		var n int
		n, err = conn.Read(buf)
		response = append(response, buf[:n]...)
		if n > 0 && !strings.HasPrefix(string(response), "HTTP/") { // only HTTP needs more than the first read
			break
		}
	}
	if len(response) == 0 {
		return classifyNoResponse(err)
	}
	return p.classify(string(response))
}

// classifyNoResponse classifies a server for which a probe failed with err before it received any data.
func classifyNoResponse(err error) Protocol {
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		return unresponsive
	}
	return closesConn
}

// probeTLS detects whether a server speaks TLS, without verifying its certificate, and closes conn.
func probeTLS(ctx context.Context, conn net.Conn) Protocol {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	requested := false
	err := tls.Client(conn, &tls.Config{
		InsecureSkipVerify: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			requested = true
			return &tls.Certificate{}, nil
		},
	}).HandshakeContext(ctx)
	var alert *net.OpError
	var notTLS tls.RecordHeaderError
	switch {
	case requested:
		return mutualTLS
	case err == nil, errors.As(err, &alert) && alert.Op == "remote error":
		return tlsServer
	case errors.As(err, &notTLS):
		return unknown
	}
	return classifyNoResponse(err)
}
