package zkserver

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testserver"
)

// StartLaggable is like StartStock for three members, each of which reaches the leader through a proxy for [Server.Lag].
func StartLaggable(t testing.TB, extra ...string) *Server {
	t.Helper()
	classPath := ClassPath(t)
	s, err := prepare(testserver.NewScope(t), 3, classPath, []string{"-XX:TieredStopAtLevel=1"})
	testserver.Check(t, err)
	for i, m := range s.members {
		m.links = map[int]*quorumProxy{}
		for j, other := range s.members {
			if j != i {
				m.links[j] = startQuorumProxy(t, other.quorum)
			}
		}
		testserver.Check(t, m.configure(i+1, slices.Concat(stockTimings, extra, s.addresses(m.links))))
	}
	testserver.Check(t, run(s.members...))
	return s
}

// A quorumProxy is the link from one member to another's quorum port.
type quorumProxy struct {
	*faultlink.Link
	addr string
	last atomic.Pointer[net.Conn] // the follower's latest connection
}

func startQuorumProxy(t testing.TB, target string) *quorumProxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testserver.Check(t, err)
	p := &quorumProxy{Link: faultlink.NewWithoutListener(target), addr: listener.Addr().String()}
	var accepting sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close() // ends the loop below
		accepting.Wait()
		p.Close()
	})
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			AwaitLeader(target)
			p.last.Store(&conn)
			p.Serve(conn)
		}
	})
	return p
}

// AwaitLeader waits briefly until a newly elected leader listens on its quorum port. A follower retries a refused
// connection. If the proxy accepted and then closed it instead, the election would take initLimit ticks longer.
func AwaitLeader(addr string) {
	for begin := time.Now(); time.Since(begin) < time.Second; time.Sleep(20 * time.Millisecond) {
		if conn, err := net.Dial("tcp", addr); err == nil {
			_ = conn.Close()
			return
		}
	}
}

// Lag adds d to each round trip between follower i and the leader. A lag of 0 removes the delay.
func (s *Server) Lag(i int, d time.Duration) {
	for _, link := range s.members[i].links {
		link.Delay(d/2, 0)
	}
}

// Depose disconnects the followers from the leader, so that they elect another one. The old leader sees only silence, and keeps
// serving clients for syncLimit ticks.
func (s *Server) Depose(leader int) {
	for i, m := range s.members {
		if i != leader {
			m.links[leader].Abandon()
			_ = (*m.links[leader].last.Load()).Close() // fails only if it is already closed
		}
	}
}

// PID returns the process ID of member i.
func (s *Server) PID(i int) int { return s.members[i].process.Process().Pid }
