package timeline_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/timeline"
)

func TestAgeIsNeverTooHigh(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		upTo := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
		var line timeline.Timeline
		var written []time.Duration // by version
		var now, stopwatch time.Duration
		epoch, longestStep := "a", 100*time.Millisecond<<r.IntN(8)
		for version := range uint64(200) {
			step := upTo(longestStep)
			now, stopwatch = now+step, stopwatch+step
			switch r.IntN(20) {
			case 0:
				epoch, stopwatch = epoch+"a", upTo(time.Hour)
			case 1:
				stopwatch = max(0, stopwatch-upTo(2*time.Second))
			}
			written = append(written, now)
			line = line.Advance(driver.Reading{Epoch: epoch, Seconds: int64(stopwatch / time.Second), Version: version}, 10*time.Second)
			for v, at := range written {
				if age := line.Age(uint64(v)); age > now-at {
					t.Fatalf("seed %d: version %d is %v old, not %v", seed, v, now-at, age)
				}
			}
			require.Zero(t, line.Age(version+1))
		}
	}
}

func TestStaysAccurateAndSmall(t *testing.T) {
	for step, horizon := range map[time.Duration]time.Duration{100 * time.Millisecond: time.Minute, 10 * time.Minute: 24 * time.Hour} {
		var line timeline.Timeline
		lag := uint64((horizon + horizon/16 + 3*time.Second) / step)
		for version := range uint64(50_000) {
			line = line.Advance(driver.Reading{Epoch: "a", Seconds: int64(time.Duration(version) * step / time.Second), Version: version}, horizon)
			if version >= lag {
				require.GreaterOrEqual(t, line.Age(version-lag), horizon)
			}
			require.Less(t, len(line.Checkpoints), 100)
		}
		require.Greater(t, line.Age(25_000), 25_000*step*3/4, "values keep aging beyond the horizon")
	}
}
