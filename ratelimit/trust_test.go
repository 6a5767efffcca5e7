package ratelimit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// withReplica gives test a replica that has just read a record, whose epoch is the present.
func withReplica(t *testing.T, test func(t *testing.T, r *replica, s *record)) {
	synctest.Test(t, func(t *testing.T) {
		r, s := &replica{l: &Limiter{start: time.Now()}, ageKnown: true}, bucketAt(t, 0)
		s.Epoch = time.Now().UnixNano()
		r.known.Value, r.known.Version = *s.clone(), 1
		r.clock.reset(s, r.now())
		test(t, r, s)
	})
}

func TestContradictedWallClockIsNotUsed(t *testing.T) {
	for name, contradict := range map[string]func(*replica, *record){
		"set_forward": func(r *replica, _ *record) { r.wall -= int64(time.Hour) },
		"set_back":    func(r *replica, _ *record) { r.wall += int64(time.Hour) },
		"future":      func(_ *replica, s *record) { s.Epoch += int64(time.Hour) },
		"decades_ago": func(_ *replica, s *record) { s.Epoch -= maxTime },
		"new_old_base": func(r *replica, s *record) {
			s.Base, s.Epoch = 1, s.Epoch-int64(time.Hour)
			snap := r.known
			snap.Value = *s.clone()
			require.NoError(t, r.accept(t.Context(), snap, r.moment, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withReplica(t, func(t *testing.T, r *replica, s *record) {
				contradict(r, s)
				r.now()
				r.align(s)
				require.EqualValues(t, unknown, r.clock.lag())
				r.compute(s, update{id: "a"}, nil)
				require.Equal(t, []int64{0, 0}, []int64{s.Level, s.Epoch})
				require.Positive(t, s.Skewed, "other processes must not use the wall clock either")
			})
		})
	}
}

func TestStrictLimiterNeitherReadsNorWritesAnEpoch(t *testing.T) {
	withReplica(t, func(t *testing.T, r *replica, s *record) {
		r.l.opts.Strict = true
		s.Epoch -= 5 * oneSecond
		r.compute(s, update{id: "a"}, nil)
		require.Zero(t, s.Level)
		s.rebase()
		r.anchor(s)
		require.Zero(t, s.Epoch)
	})
}
