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

// A Protocol is what a server speaks, by the name that people know.
type Protocol string

// The protocols that can be told apart.
const (
	Etcd       Protocol = "etcd"
	ZooKeeper  Protocol = "ZooKeeper"
	PostgreSQL Protocol = "PostgreSQL"
	MySQL      Protocol = "MySQL"
	Redis      Protocol = "Redis"
	DynamoDB   Protocol = "DynamoDB"   // which is HTTP
	Kubernetes Protocol = "Kubernetes" // too

	web     Protocol = "a web server"
	secure  Protocol = "a TLS server"
	silence Protocol = "an unresponsive server"
	hangup  Protocol = "a server that closes the connection"
	unknown Protocol = "an unknown server"
)

// schemes are how the URLs of services begin.
var schemes = map[Protocol]string{Etcd: "etcd", ZooKeeper: "zk", PostgreSQL: "postgres", MySQL: "mysql", Redis: "redis"}

const (
	dialTime   = time.Second            // for a connection to be made
	answerTime = 700 * time.Millisecond // for an answer to a question
	longAnswer = 4 << 10                // bytes, more than what tells servers apart
)

// A finding is what is wrong with a server, as far as that shows.
type finding struct {
	server  string
	problem string // "" if it may be all right
	absent  bool   // nobody listens there
	foreign bool   // it is something else
	asked   bool   // it has accepted one
}

type findings []finding

// identified reports whether a server has accepted a connection, and so was asked what it is.
func (f findings) identified() bool {
	for _, one := range f {
		if one.asked {
			return true
		}
	}
	return false
}

// complete reports whether each server has a problem.
func (f findings) complete() bool {
	for _, one := range f {
		if one.problem == "" {
			return false
		}
	}
	return len(f) > 0
}

// text tells all problems, each once. Those of servers that can't be reached follow their names.
func (f findings) text() string {
	var problems []string
	servers := map[string][]string{}
	for _, one := range f {
		if one.problem == "" {
			continue
		}
		if len(servers[one.problem]) == 0 {
			problems = append(problems, one.problem)
		}
		servers[one.problem] = append(servers[one.problem], one.server)
	}
	for i, problem := range problems {
		problems[i] = fmt.Sprintf(problem, strings.Join(servers[problem], ", "))
	}
	return strings.Join(problems, "; ")
}

// look finds out what is wrong with the servers, all at the same time.
func (s Service) look(ctx context.Context) findings {
	found := make(findings, len(s.Servers))
	var looking sync.WaitGroup
	for i, server := range s.Servers {
		looking.Go(func() { found[i] = s.lookAt(ctx, server) })
	}
	looking.Wait()
	return found
}

func (s Service) lookAt(ctx context.Context, server string) finding {
	f := finding{server: server}
	conn, err := dial(ctx, server)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) { // it was accepted, and closed at once
		f.asked = true
		f.problem, f.foreign = s.problem(hangup)
		return f
	}
	if err != nil {
		var slow net.Error
		f.problem, f.absent = "cannot reach %s: "+strings.ReplaceAll(reason(err), "%", "%%"), !errors.As(err, &slow) || !slow.Timeout()
		return f
	}
	f.asked = true
	is := s.identify(ctx, conn, server)
	f.problem, f.foreign = s.problem(is)
	return f
}

// problem says what is wrong with a server that is this, or "", and whether that will stay so.
func (s Service) problem(is Protocol) (text string, stays bool) {
	expected := is == s.Protocol || is == web && s.Protocol == DynamoDB
	switch {
	case is == unknown, is == secure && s.TLS, expected && !s.TLS, is == hangup && s.Protocol == ZooKeeper: // which knows more
		return "", false
	case is == silence:
		return "%s accepts connections but does not respond", false
	case is == hangup:
		return "%s accepts connections but closes them without responding", false
	case is == secure && s.WithTLS != "":
		return "%s requires TLS: add " + s.WithTLS + " to the URL", true
	case is == secure:
		return "%s expects an immediate TLS handshake, so it is probably not " + string(s.Protocol), true
	case expected:
		return "%s does not use TLS, but the URL requires it", true
	case is == web: // behind which may be others, such as an etcd that is being started
		return "%s is a web server, not " + string(s.Protocol), s.Protocol != Etcd
	}
	return fmt.Sprintf("%%s is %s, not %s: use a URL that starts with %s://", is, s.Protocol, schemes[is]), true
}

func dial(ctx context.Context, server string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return new(net.Dialer).DialContext(ctx, "tcp", server)
}

// reason is why there is no connection, in a few words.
func reason(err error) string {
	var name *net.DNSError
	var timeout net.Error
	var why syscall.Errno
	switch {
	case errors.As(err, &name) && name.IsNotFound:
		return "no such host"
	case errors.As(err, &name):
		return "DNS lookup failed: " + name.Err
	case errors.As(err, &why):
		return why.Error()
	case errors.As(err, &timeout) && timeout.Timeout():
		return "connection timed out"
	}
	return err.Error()
}

// A question makes servers of one kind or another answer, each in its way.
type question struct {
	say  string
	tell func(answer string) Protocol
}

var (
	askByText = question{"GET /version HTTP/1.0\r\n\r\n", byText}

	// One of ZooKeeper's commands of four letters.
	askZooKeeper = question{"srvr", func(answer string) Protocol {
		if strings.HasPrefix(answer, "Zookeeper version") || strings.HasPrefix(answer, "srvr is not executed") ||
			strings.HasPrefix(answer, "This ZooKeeper instance") {
			return ZooKeeper
		}
		return unknown
	}}

	// Whether it would use TLS.
	askPostgreSQL = question{"\x00\x00\x00\x08\x04\xd2\x16\x2f", func(answer string) Protocol {
		if answer == "S" || answer == "N" {
			return PostgreSQL
		}
		return unknown
	}}
)

// byText knows the answers to a request by HTTP, which many servers take for one of theirs. MySQL
// has spoken before.
func byText(answer string) Protocol {
	switch {
	case strings.HasPrefix(answer, "HTTP/") && strings.Contains(answer, "etcd"):
		return Etcd
	case strings.HasPrefix(answer, "HTTP/") && strings.Contains(answer, "HTTPS"), strings.HasPrefix(answer, "\x15\x03"): // an alert
		return secure
	case strings.HasPrefix(answer, "HTTP/"):
		return web
	case strings.HasPrefix(answer, "-"):
		return Redis
	case len(answer) > 5 && answer[3] == 0 && (answer[4] == 10 || answer[4] == 255): // a first packet: a greeting, or an error
		return MySQL
	}
	return unknown
}

// identify finds out what a server is, by a connection to it and more of them. It begins with what it
// should be, so that one that is that gets no other question, and has nothing to complain of in its log.
func (s Service) identify(ctx context.Context, conn net.Conn, server string) Protocol {
	questions := []func(context.Context, net.Conn) Protocol{askByText.ask, askZooKeeper.ask, askPostgreSQL.ask, askTLS}
	first := map[Protocol]int{ZooKeeper: 1, PostgreSQL: 2}[s.Protocol]
	if s.TLS {
		first = 3
	}
	is := questions[first](ctx, conn)
	if is != silence && is != hangup && is != unknown {
		return is
	}
	answers := make(chan Protocol, len(questions))
	for _, ask := range slices.Delete(questions, first, first+1) {
		go func() { // waited for below
			if conn, err := dial(ctx, server); err == nil {
				answers <- ask(ctx, conn)
				return
			}
			answers <- hangup
		}()
	}
	for range len(questions) - 1 {
		switch answer := <-answers; answer {
		case silence, hangup:
		case unknown:
			if is == silence || is == hangup {
				is = unknown
			}
		default:
			is = answer
		}
	}
	return is
}

// ask asks the question, and closes the connection.
func (q question) ask(ctx context.Context, conn net.Conn) Protocol {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // unblocks what follows
	_ = conn.SetDeadline(time.Now().Add(answerTime))            // if it fails, so does what follows
	_, err := io.WriteString(conn, q.say)
	var answer []byte
	for part := make([]byte, longAnswer); err == nil && len(answer) < longAnswer; {
		var n int
		n, err = conn.Read(part)
		answer = append(answer, part[:n]...)
		if n > 0 && !strings.HasPrefix(string(answer), "HTTP/") { // of which the rest matters
			break
		}
	}
	if len(answer) == 0 {
		return nothing(err)
	}
	return q.tell(string(answer))
}

// nothing is what a server is that has said nothing before the error.
func nothing(err error) Protocol {
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		return silence
	}
	return hangup
}

// askTLS finds out whether a server speaks TLS, whatever its certificate, and closes the connection.
func askTLS(ctx context.Context, conn net.Conn) Protocol {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	err := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(ctx)
	var alert *net.OpError
	var other tls.RecordHeaderError
	switch {
	case err == nil, errors.As(err, &alert) && alert.Op == "remote error":
		return secure
	case errors.As(err, &other):
		return unknown
	}
	return nothing(err)
}
