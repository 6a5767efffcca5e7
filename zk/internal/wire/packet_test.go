package wire

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSplitterTruncatesPackets(t *testing.T) {
	t.Parallel()
	contents := [][]byte{{}, {1}, bytes.Repeat([]byte{2}, maxSmallPacket), bytes.Repeat([]byte{3}, maxSmallPacket+1), bytes.Repeat([]byte{4}, 5000), {5, 6}}
	var stream []byte
	for _, content := range contents {
		stream = append(stream, frame(content)...)
	}
	for _, size := range []int{1, 3, 64, 100, len(stream)} { // bytes per read
		var s splitter
		var seen [][]byte
		for rest := stream; len(rest) > 0; rest = rest[min(size, len(rest)):] {
			s.feed(rest[:min(size, len(rest))], func(packet []byte) { seen = append(seen, bytes.Clone(packet)) })
		}
		require.Len(t, seen, len(contents))
		for i, content := range contents {
			require.Equal(t, len(content[:min(maxSmallPacket, len(content))]), len(seen[i]))
			require.True(t, bytes.HasPrefix(content, seen[i]))
		}
	}
}

func TestParseHandshake(t *testing.T) {
	t.Parallel()
	reply := binary.BigEndian.AppendUint32(nil, 0)
	reply = binary.BigEndian.AppendUint32(reply, 4000)
	reply = binary.BigEndian.AppendUint64(reply, 0xfedcba9876543210)
	reply = binary.BigEndian.AppendUint32(reply, 4)
	reply = append(reply, "pass\x00"...)
	h, ok := parseHandshake(reply)
	require.True(t, ok)
	require.Equal(t, 4*time.Second, h.timeout)
	require.Equal(t, uint64(0xfedcba9876543210), uint64(h.session))
	require.Equal(t, "pass", string(h.password))
	for i := range 24 { // truncated
		_, ok := parseHandshake(reply[:i])
		require.False(t, ok, "%d bytes", i)
	}
}
