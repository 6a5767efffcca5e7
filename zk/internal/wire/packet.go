package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// A packet is a four-byte length followed by that many bytes. All numbers are big-endian.

const (
	maxSmallPacket = 64   // enough for the reply to a connect or close-session request
	maxHandshake   = 1024 // far larger than any real handshake
	replyHeaderLen = 16   // xid, zxid and error code
	// maxReply is 1 GiB. A reply holds a node's data or the names of its children: up to 1 MB by default, and
	// around 100 MB if jute.maxbuffer was raised.
	maxReply = 1 << 30
)

var (
	errNotZooKeeper = errors.New("the response is not from a ZooKeeper server")
	errBadReply     = errors.New("malformed response from the server")
)

// frame returns body as a packet.
func frame(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// readSmallPacket returns the body of the next packet, which must not exceed maxSmallPacket.
func readSmallPacket(conn io.Reader) ([]byte, error) { return readPacket(conn, maxSmallPacket) }

func readPacket(conn io.Reader, limit uint32) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > limit {
		return nil, fmt.Errorf("response of %d bytes is too large", n)
	}
	body := make([]byte, n)
	_, err := io.ReadFull(conn, body)
	return body, err
}

// A splitter splits a byte stream into packets. By default, it keeps only the first maxSmallPacket bytes of each.
type splitter struct {
	whole bool   // keep whole packets
	head  []byte // the current packet's length field and the bytes kept so far
	rest  int64  // bytes to skip after head
}

// feed consumes data, and calls emit with the body of each completed packet. emit may retain the slice.
func (s *splitter) feed(data []byte, emit func(packet []byte)) {
	for len(data) > 0 {
		if len(s.head) == 4+s.want() && s.rest > 0 {
			n := min(s.rest, int64(len(data)))
			s.rest -= n
			data = data[n:]
			if s.rest == 0 {
				s.flush(emit)
			}
			continue
		}
		n := min(4+s.want()-len(s.head), len(data))
		s.head, data = append(s.head, data[:n]...), data[n:]
		if len(s.head) >= 4 && len(s.head) == 4+s.want() {
			s.rest = s.size() - int64(s.want())
			if s.rest == 0 {
				s.flush(emit)
			}
		}
	}
}

func (s *splitter) flush(emit func([]byte)) {
	emit(s.head[4:])
	s.head = nil
}

func (s *splitter) size() int64 { return int64(binary.BigEndian.Uint32(s.head)) }

// want returns how many bytes of the current packet to keep, or 0 until its length is known.
func (s *splitter) want() int {
	if len(s.head) < 4 {
		return 0
	}
	if s.whole {
		return int(min(s.size(), maxReply))
	}
	return int(min(s.size(), maxSmallPacket))
}

// A replyStream validates what a server sends before go-zookeeper reads it: a handshake, and then replies with headers.
// If the peer is a database or a web server, its first bytes can decode to a length of over a gigabyte.
type replyStream struct {
	splitter
	established bool // the handshake was received
	err         error
}

// feed calls emit for each valid packet. It returns an error from the first invalid packet on.
func (r *replyStream) feed(data []byte, emit func(packet []byte)) error {
	r.splitter.feed(data, func(packet []byte) {
		switch {
		case r.err != nil:
			return
		case r.established && len(packet) < replyHeaderLen:
			r.err = errBadReply
			return
		case !r.established:
			_, r.established = parseHandshake(packet)
			if !r.established || r.size() > maxHandshake {
				r.err = errNotZooKeeper
				return
			}
		}
		emit(packet)
	})
	switch {
	case r.err != nil, len(r.head) < 4:
	case !r.established && r.size() > maxHandshake:
		r.err = errNotZooKeeper
	case r.size() > maxReply:
		r.err = errBadReply
	}
	return r.err
}
