package zk

import (
	"bytes"
	"encoding/binary"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// FuzzNode parses arbitrary queue and entry names. Every accepted name must map back to the same node.
func FuzzNode(f *testing.F) {
	f.Add("job", "_c_0f9a2c1e-7b7e-4a8e-9f44-d2b1c0e5a6f7-lock-0000000042", int64(7), []byte(`{"label":"a"}`))
	f.Add("jobs%2Fdaily", "0f9a2c1e7b7e4a8e__lock__0000000009", int64(0), []byte(nil))
	f.Add("%2E.", "-value-0000000000", int64(-1), []byte{0xff})
	f.Add("%2f", "x-lock--2147483648", int64(0), []byte("null"))
	f.Add("", "x-lock-99999999999999999999", int64(0), []byte(nil))
	s := &store{opts: Options{Root: "/root"}}
	f.Fuzz(func(t *testing.T, element, name string, owner int64, data []byte) {
		for _, space := range []string{driver.SpaceLock, driver.SpaceRegister} {
			queues := queuesOf([]string{element}, space, driver.Scope{Space: space, Prefix: true})
			if len(queues) == 0 {
				continue
			}
			q := queues[0]
			dir, err := s.dir(q)
			require.NoError(t, err)
			require.Equal(t, s.spacePath(space)+"/"+element, dir)
			for _, c := range parseContenders([]string{name, "b-lock-0000000001", "b-value-0000000001"}, q.IsRegister()) {
				entry := entryOf(q, c.name, node{data, &gozk.Stat{Czxid: 5, Mzxid: 6, EphemeralOwner: owner}})
				require.Equal(t, q, entry.Queue)
				require.Contains(t, []string{name, "b-lock-0000000001", "b-value-0000000001"}, entry.ID)
				require.Equal(t, owner == 0, entry.Session == "")
				require.Less(t, c.seq, 10_000_000_000)
				require.Greater(t, c.seq, -10_000_000_000)
			}
		}
		if _, entry := parseSequence(name, false); entry {
			_, value := parseSequence(name, true)
			require.False(t, value, "a name can't be both an entry and a register value")
		}
	})
}

// FuzzAnswers has anything come in from a server, in pieces of any size. What is shown does not depend on the
// pieces, and no more is kept than the beginning of a packet.
func FuzzAnswers(f *testing.F) {
	greeting := packet(append(binary.BigEndian.AppendUint32(make([]byte, 16), 16), make([]byte, 17)...))
	f.Add(append(greeting, packet(make([]byte, 100))...), uint8(3))
	f.Add(append(greeting, packet(make([]byte, 3))...), uint8(1))
	f.Add(append(greeting, packet(nil)...), uint8(200))
	f.Add(append(greeting, 0xff, 0xff, 0xff, 0xff, 0), uint8(4))
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"), uint8(4))
	f.Add([]byte{0, 0, 0, 20, 19: 0, 20: 0xff, 21: 0xff, 22: 0xff, 23: 0xff}, uint8(64))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		read := func(size int) (shown [][]byte, err error) {
			var a answers
			for rest := stream; len(rest) > 0 && err == nil; rest = rest[min(size, len(rest)):] {
				err = a.feed(rest[:min(size, len(rest))], func(packet []byte) { shown = append(shown, bytes.Clone(packet)) })
				require.LessOrEqual(t, len(a.head), 4+maxPacket)
				require.GreaterOrEqual(t, a.rest, int64(0))
				if err == nil && len(a.head) >= 4 {
					require.LessOrEqual(t, a.size(), int64(maxAnswer), "the library takes that much memory")
				}
			}
			return shown, err
		}
		whole, wrong := read(len(stream))
		pieces, why := read(int(size) + 1)
		require.Equal(t, whole, pieces)
		require.Equal(t, wrong, why)
		for i, packet := range whole {
			if i > 0 {
				require.GreaterOrEqual(t, len(packet), minAnswer)
			}
		}
	})
}

// FuzzGreeting has anything for a greeting.
func FuzzGreeting(f *testing.F) {
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 16), make([]byte, 17)...))
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 0xffffffff), 1, 2))
	f.Add(append(binary.BigEndian.AppendUint32(make([]byte, 16), 0x7fffffff), 1, 2))
	f.Fuzz(func(t *testing.T, packet []byte) {
		g, ok := readGreeting(packet)
		if !ok {
			return
		}
		again := binary.BigEndian.AppendUint32(bytes.Clone(packet[:4]), uint32(g.timeout.Milliseconds()))
		again = binary.BigEndian.AppendUint64(again, uint64(g.session))
		again = append(binary.BigEndian.AppendUint32(again, uint32(len(g.password))), g.password...)
		require.True(t, bytes.HasPrefix(packet, again))
	})
}

// FuzzListing has anything for the answer to a request for a node's children. Its memory is bounded by its size.
func FuzzListing(f *testing.F) {
	f.Add(append(appendString(appendInt32(nil, 1), "a"), make([]byte, 68)...))
	f.Add([]byte{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, answer []byte) {
		list, err := result(&exchange{answer: fields{rest: answer}}, (*fields).listing)
		require.Equal(t, err == nil, list.stat != nil)
		require.LessOrEqual(t, cap(list.names), len(answer)/4)
	})
}

// FuzzReads has anything for the answer to a request that reads many nodes.
func FuzzReads(f *testing.F) {
	f.Add([]byte{})
	f.Add(append([]byte{0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, 'a', 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 1, 'b'}, make([]byte, 68)...))
	f.Add([]byte{0, 0, 0, 8, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0, 0xff, 0xff, 0xff, 0x9b, 0xff, 0xff, 0xff, 0x9b})
	f.Fuzz(func(t *testing.T, answer []byte) {
		ops := []readOp{{op: opGetChildren, path: "/a"}, {op: opGetData, path: "/a/b"}}
		if err := parseReads(answer, ops); err != nil {
			return
		}
		for _, o := range ops {
			require.True(t, o.err != nil || o.op == opGetChildren || o.node.stat != nil)
		}
	})
}
