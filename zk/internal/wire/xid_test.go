package wire

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestXidsStayAwayFromTheLibrary(t *testing.T) {
	for name, tt := range map[string]struct{ last, library, want int32 }{
		"first":                   {0, 0, 1 << 30},
		"consecutive":             {1 << 30, 7, 1<<30 + 1},
		"approaching the library": {3<<29 + 6, 7, 1<<30 + 7},
		"approached by it":        {1 << 30, 1<<29 + 2, 3<<29 + 2},
		"end of the range":        {math.MaxInt32, 1 << 30, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := xidSequence{last: tt.last}
			s.avoid(tt.library)
			require.Equal(t, tt.want, s.next())
			require.True(t, s.contains(tt.want))
			require.False(t, s.contains(tt.library))
			require.False(t, s.contains(xidPing))
		})
	}
}

func TestPipelineFollowsTheLibrarysXids(t *testing.T) {
	const library = 1 << 30
	p := newPipeline(discardConn{}, new(xidSequence))
	_, err := p.forward(library, opSync, nil)
	require.NoError(t, err)
	require.True(t, p.handlePacket(replyOf(library, 1, 0)))
	require.True(t, farApart(p.xids.next(), library))
}

func TestConnectionsOfASessionShareNoXid(t *testing.T) {
	d := newDialer(nil, 0, nil)
	first, second := newTappedConn(discardConn{}, d, "", 0), newTappedConn(discardConn{}, d, "", 0)
	require.NotEqual(t, first.pipeline.xids.next(), second.pipeline.xids.next())
}
