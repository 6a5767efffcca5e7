package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCountPerCycleExcludesBackgroundRequests(t *testing.T) {
	t.Parallel()
	var requests, cycles int
	lock, unlock, err := countPerCycle(t.Context(), func(_ context.Context, granted func()) error {
		background := 0
		cycles++
		if cycles%4 == 0 { // on a slow machine, a timer fires every few cycles
			background = 3
		}
		requests += 2 + background
		granted()
		requests += 1 + background
		return nil
	}, func() int { return requests })
	require.NoError(t, err)
	require.Equal(t, []float64{2, 1}, []float64{lock, unlock})
}
