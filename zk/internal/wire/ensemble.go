package wire

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

// An EnsembleSurvey implements onecluster.Survey. An ensemble has no ID, so the survey opens a session on the anchor, and checks
// which other servers accept that session. That costs two commits, and needs no node and no permission.
type EnsembleSurvey struct {
	dialer  *dialer
	cleanup *lifetime.Group

	anchor  string
	session handshake
	replied sync.Map // has each server that has sent a handshake
}

// NewEnsembleSurvey returns a survey that closes its sessions in cleanup. The other arguments are as for [Connect].
func NewEnsembleSurvey(timeout time.Duration, secure *tlsconfig.Loader, mechanism sasl.Mechanism, cleanup *lifetime.Group) *EnsembleSurvey {
	d := newDialer(nil, timeout, secure)
	d.sasl = mechanism
	return &EnsembleSurvey{dialer: d, cleanup: cleanup}
}

// Anchor implements onecluster.Survey.
func (s *EnsembleSurvey) Anchor(ctx context.Context, server string) (_ string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*s.dialer.handshakeTimeout())
	defer cancel()
	conn, err := s.dialer.connect(ctx, "tcp", server)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	s.anchor = server
	s.session, err = openSession(ctx, conn, s.dialer.timeout)
	return "", err
}

// Matches implements onecluster.Survey.
func (s *EnsembleSurvey) Matches(ctx context.Context, server string) (bool, error) {
	if accepted, err := s.attach(ctx, server, s.session); accepted || err != nil {
		return accepted, err
	}
	// With localSessionsEnabled, only the anchor knows the session.
	global, err := s.openGlobalSession(ctx, s.anchor)
	defer s.endSession(s.anchor, global)
	if err != nil {
		return false, err
	}
	if accepted, err := s.attach(ctx, server, global); accepted || err != nil {
		return accepted, err
	}
	// A deposed leader rejects the sessions of its successor, so only a rejection after a commit counts.
	committed, err := s.openGlobalSession(ctx, server)
	defer s.endSession(server, committed)
	if err != nil {
		return false, err
	}
	if accepted, err := s.attach(ctx, server, global); accepted || err != nil {
		return accepted, err
	}
	alive, err := s.attach(ctx, s.anchor, global)
	if err == nil && !alive {
		err = errNoSession // it has expired, so the rejection proves nothing
	}
	return false, err
}

// attach reports whether server accepts the session.
func (s *EnsembleSurvey) attach(ctx context.Context, server string, h handshake) (bool, error) {
	conn, err := s.dialer.connect(ctx, "tcp", server)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	reply, err := exchange(ctx, conn, frame(connectRequest(h)))
	if err != nil {
		return false, err
	}
	attached, ok := parseHandshake(reply)
	if !ok {
		return false, errNotZooKeeper
	}
	s.replied.Store(server, true)
	return attached.session == h.session, nil
}

// openGlobalSession opens a session on server that its whole ensemble knows. A request for an ephemeral node has that
// effect, even though it fails.
func (s *EnsembleSurvey) openGlobalSession(ctx context.Context, server string) (handshake, error) {
	conn, err := s.dialer.connect(ctx, "tcp", server)
	if err == nil {
		conn, err = s.dialer.withSASL(ctx, conn, server)
	}
	if err != nil {
		return handshake{}, err
	}
	defer conn.Close()
	h, err := openSession(ctx, conn, s.dialer.timeout)
	if err != nil {
		return h, err
	}
	create := Create("/zookeeper/lockctl/none", nil, gozk.FlagEphemeral, gozk.WorldACL(gozk.PermAll))
	reply, err := exchange(ctx, conn, encodeRequest(1, create.op, create.body))
	switch {
	case err != nil:
		return h, err
	case len(reply) < replyHeaderLen:
		return h, errNotZooKeeper
	case replyCode(reply) == localSession:
		return h, errors.New("the server has only local sessions")
	}
	return h, nil
}

// exchange sends a packet, and returns the next one that arrives.
func exchange(ctx context.Context, conn net.Conn, packet []byte) ([]byte, error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the I/O below
	if _, err := conn.Write(packet); err != nil {
		return nil, err
	}
	return readSmallPacket(conn)
}

// Alive implements onecluster.Survey.
func (s *EnsembleSurvey) Alive(server string) bool {
	_, ok := s.replied.Load(server)
	return ok
}

// Close implements onecluster.Survey.
func (s *EnsembleSurvey) Close() { s.endSession(s.anchor, s.session) }

// endSession closes a session in the background. If that fails, the session expires.
func (s *EnsembleSurvey) endSession(server string, h handshake) {
	if h.session == 0 {
		return
	}
	s.cleanup.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), CloseTimeout)
		defer cancel()
		_ = s.dialer.closeSessionAt(ctx, server, h)
	})
}
