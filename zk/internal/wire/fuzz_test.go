package wire

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzAnswers feeds arbitrary bytes to a replyStream. The result must not depend on the chunk size, and memory use must
// be bounded.
func FuzzAnswers(f *testing.F) {
	hello := frame(append(binary.BigEndian.AppendUint32(make([]byte, 16), 16), make([]byte, 17)...))
	f.Add(append(hello, frame(make([]byte, 100))...), uint8(3))
	f.Add(append(hello, frame(make([]byte, 3))...), uint8(1))
	f.Add(append(hello, frame(nil)...), uint8(200))
	f.Add(append(hello, 0xff, 0xff, 0xff, 0xff, 0), uint8(4))
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"), uint8(4))
	f.Add([]byte{0, 0, 0, 20, 19: 0, 20: 0xff, 21: 0xff, 22: 0xff, 23: 0xff}, uint8(64))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		read := func(size int) (packets [][]byte, err error) {
			var r replyStream
			for rest := stream; len(rest) > 0 && err == nil; rest = rest[min(size, len(rest)):] {
				err = r.feed(rest[:min(size, len(rest))], func(packet []byte) { packets = append(packets, bytes.Clone(packet)) })
				require.LessOrEqual(t, len(r.head), 4+maxSmallPacket)
				require.GreaterOrEqual(t, r.rest, int64(0))
				if err == nil && len(r.head) >= 4 {
					require.LessOrEqual(t, r.size(), int64(maxReply), "go-zookeeper would allocate this size")
				}
			}
			return packets, err
		}
		whole, wholeErr := read(len(stream))
		pieces, piecesErr := read(int(size) + 1)
		require.Equal(t, whole, pieces)
		require.Equal(t, wholeErr, piecesErr)
		for i, packet := range whole {
			if i > 0 {
				require.GreaterOrEqual(t, len(packet), replyHeaderLen)
			}
		}
	})
}

// FuzzGreeting checks that every accepted handshake encodes back to its input.
func FuzzGreeting(f *testing.F) {
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 16), make([]byte, 17)...))
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 0xffffffff), 1, 2))
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 0x7fffffff), 1, 2))
	f.Fuzz(func(t *testing.T, packet []byte) {
		h, ok := parseHandshake(packet)
		if !ok {
			return
		}
		encoded := binary.BigEndian.AppendUint32(bytes.Clone(packet[:4]), uint32(h.timeout.Milliseconds()))
		encoded = binary.BigEndian.AppendUint64(encoded, uint64(h.session))
		encoded = append(binary.BigEndian.AppendUint32(encoded, uint32(len(h.password))), h.password...)
		require.True(t, bytes.HasPrefix(packet, encoded))
	})
}

// FuzzListing decodes an arbitrary listing. Memory use must be bounded by the size of the input.
func FuzzListing(f *testing.F) {
	f.Add(append(appendString(appendInt32(nil, 1), "a"), make([]byte, 68)...))
	f.Add([]byte{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, reply []byte) {
		list, err := (&Request{reply: decoder{rest: reply}}).Listing()
		require.Equal(t, err == nil, list.Stat != nil)
		require.LessOrEqual(t, cap(list.Names), len(reply)/4)
	})
}

// FuzzReads decodes an arbitrary reply to MultiRead.
func FuzzReads(f *testing.F) {
	f.Add([]byte{})
	f.Add(append([]byte{0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, 'a', 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 1, 'b'}, make([]byte, 68)...))
	f.Add([]byte{0, 0, 0, 8, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0, 0xff, 0xff, 0xff, 0x9b, 0xff, 0xff, 0xff, 0x9b})
	f.Fuzz(func(t *testing.T, reply []byte) {
		ops := []ReadOp{{Path: "/a", List: true}, {Path: "/a/b"}}
		if err := parseReads(reply, ops); err != nil {
			return
		}
		for _, o := range ops {
			require.True(t, o.Err != nil || o.List || o.Node.Stat != nil)
		}
	})
}
