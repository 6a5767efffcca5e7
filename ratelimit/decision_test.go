package ratelimit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The refill since the view was updated exceeds the range of int64.
func TestRemainingDoesNotOverflow(t *testing.T) {
	v := view{config: Config{Rate: Rate{maxTokens, minPer}, Burst: 5, Policy: Bucket}, known: true}
	d := v.decision(false, 0, int64(24*time.Hour))
	require.EqualValues(t, 5, d.Remaining)
	require.Zero(t, d.ResetAfter)
}
