package record

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDecoderReadsVarintsOfEveryLength(t *testing.T) {
	t.Parallel()
	for shift := range 64 {
		for _, n := range []int64{math.MaxInt64 >> shift, 0x5a3c96e1d2b4780f >> shift, math.MinInt64 >> shift} {
			for _, following := range [][]byte{nil, {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}} {
				var e encoder
				e.int(n)
				data := append(append(make([]byte, 0, len(e)+len(following)), e...), following...)
				whole, truncated := decoder{data: data}, decoder{data: data[:len(e)-1]}
				require.Equal(t, n, whole.int())
				require.Equal(t, len(following), whole.remaining())
				require.Zero(t, truncated.int())
				require.Error(t, truncated.err())
			}
		}
	}
}
