package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// A handshake is the server's reply to a connect request.
type handshake struct {
	timeout  time.Duration
	session  int64 // 0 if the requested session has expired
	password []byte
}

func parseHandshake(packet []byte) (handshake, bool) {
	if len(packet) < 20 {
		return handshake{}, false
	}
	h := handshake{
		timeout: time.Duration(binary.BigEndian.Uint32(packet[4:])) * time.Millisecond,
		session: int64(binary.BigEndian.Uint64(packet[8:])),
	}
	size := int64(binary.BigEndian.Uint32(packet[16:]))
	if size > int64(len(packet)-20) {
		return handshake{}, false
	}
	h.password = append(h.password, packet[20:20+size]...)
	return h, true
}

// connectRequest encodes a request to attach to h.session or, if that is 0, to open a new session.
func connectRequest(h handshake) []byte {
	b := binary.BigEndian.AppendUint32(nil, 0) // protocol version
	b = binary.BigEndian.AppendUint64(b, 0)    // last zxid seen
	b = binary.BigEndian.AppendUint32(b, uint32(h.timeout.Milliseconds()))
	b = binary.BigEndian.AppendUint64(b, uint64(h.session))
	b = binary.BigEndian.AppendUint32(b, uint32(len(h.password)))
	return append(b, h.password...)
}

// newSessionRequest returns the argument with which connectRequest opens a new session.
func newSessionRequest(timeout time.Duration) handshake {
	return handshake{timeout: timeout, password: make([]byte, 16)}
}

var errNoSession = errors.New("the server does not recognize the session")

// closeSession attaches to a session on a new connection and closes it. It returns nil if the server has confirmed the
// close, and errNoSession if the server rejects the session.
//
// It sends both requests in one write, which the server allows. Attaching alone renews the session, so if only replies
// were being lost, retries would keep the session alive indefinitely. Only a saslConn must wait for the handshake.
func closeSession(ctx context.Context, conn net.Conn, h handshake) error {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the I/O below
	const xid = 1
	first, closeRequest := frame(connectRequest(h)), encodeRequest(xid, opCloseSession, nil)
	_, authenticates := conn.(*saslConn)
	if !authenticates {
		first = append(first, closeRequest...)
	}
	if _, err := conn.Write(first); err != nil {
		return err
	}

	reply, err := readSmallPacket(conn)
	if err != nil {
		return err
	}
	switch attached, ok := parseHandshake(reply); {
	case !ok:
		return errors.New("malformed response to a connect request")
	case attached.session == 0:
		return errNoSession
	case authenticates:
		if _, err := conn.Write(closeRequest); err != nil {
			return err
		}
	}
	reply, err = readSmallPacket(conn)
	if err != nil {
		return err
	}
	if len(reply) < replyHeaderLen || binary.BigEndian.Uint32(reply) != xid {
		return errors.New("malformed response to a close-session request")
	}
	if replyCode(reply) == SASLRequired { // the server closes only the connection
		return SASLRequired
	}
	return nil
}
