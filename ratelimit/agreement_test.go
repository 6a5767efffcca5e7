package ratelimit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An agreementTest runs the programs of one limiter.
type agreementTest struct {
	*testing.T
	client   *recipes.Client
	warnings chan error
}

func simulateAgreement(t *testing.T, test func(agreementTest)) {
	synctest.Test(t, func(t *testing.T) {
		a := agreementTest{T: t, warnings: make(chan error, 100)}
		trace := &recipes.Trace{Warned: func(_ context.Context, err error) { a.warnings <- err }}
		client, err := memory.Open(memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Trace: trace}})
		require.NoError(t, err)
		defer client.Close()
		a.client = client
		test(a)
	})
}

func hourly(n int64) Config { return Config{Rate: Rate{n, time.Hour}, Policy: Window} }

// take returns how many of n calls of Take are admitted.
func (a agreementTest) take(key string, config Config, n int) (admitted int) {
	for range n {
		d, err := Take(a.Context(), a.client, "sms", key, 1, &Options{Config: config})
		require.NoError(a, err)
		if d.OK {
			admitted++
		}
	}
	return admitted
}

// run uses the limiter ten times per second until stop is called.
func (a agreementTest) run(key string, config Config) (stop func()) {
	l, err := New(a.client, "sms", &Options{Config: config})
	require.NoError(a, err)
	ctx, cancel := context.WithCancel(a.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			_, _ = l.Allow(ctx, key)
		}
	}()
	synctest.Wait()
	return func() {
		cancel()
		<-done
		require.NoError(a, l.Close(a.Context()))
	}
}

func (a agreementTest) storedRate() int64 {
	s, err := Inspect(a.Context(), a.client, "sms")
	require.NoError(a, err)
	return s.Config.Rate.Tokens
}

func TestLimitFollowsTheProgram(t *testing.T) {
	for _, key := range []string{"", "ann"} {
		simulateAgreement(t, func(a agreementTest) {
			require.Equal(a, 1, a.take(key, hourly(1000), 1))
			require.Zero(a, a.take(key, hourly(1), 1), "the first call that asks for less")
			require.Equal(a, 2, a.take(key, hourly(3), 20))
			require.Equal(a, 1, a.take(key, hourly(10), 1), "the first call that asks for more")
			require.Equal(a, 6, a.take(key, hourly(10), 20))
			a.run(key, hourly(20))()
			require.EqualValues(a, 20, a.storedRate(), "after a program that ran for a moment")
			require.Empty(a, a.warnings)
		})
	}
}

func TestStricterProgramWinsWhileItRuns(t *testing.T) {
	for _, key := range []string{"", "ann"} {
		simulateAgreement(t, func(a agreementTest) {
			defer a.run(key, hourly(1000))()
			stop := a.run(key, hourly(3))
			for range 3000 {
				require.EqualValues(a, 3, a.storedRate())
				time.Sleep(10 * time.Millisecond)
			}
			require.Zero(a, a.take(key, hourly(1000), 5))
			require.Len(a, a.warnings, 1)
			require.ErrorContains(a, <-a.warnings, "settings of another process while that process uses it: rate 3/h (not 1000/h)")
			stop()
			time.Sleep(7 * time.Second)
			require.EqualValues(a, 1000, a.storedRate())
		})
	}
}

func TestOperatorOverridesThePrograms(t *testing.T) {
	for _, key := range []string{"", "ann"} {
		simulateAgreement(t, func(a agreementTest) {
			_, err := Set(a.Context(), a.client, "sms", hourly(5))
			require.NoError(a, err)
			require.Equal(a, 5, a.take(key, hourly(1), 10)+a.take(key, hourly(100), 10))
			defer a.run(key, hourly(100))()
			time.Sleep(time.Minute)
			require.EqualValues(a, 5, a.storedRate())
			require.ErrorContains(a, <-a.warnings, "uses an operator's settings")
		})
	}
}

func TestChangesOfPolicyFreeNoTokens(t *testing.T) {
	simulateAgreement(t, func(a agreementTest) {
		admitted := 0
		for range 10 {
			admitted += a.take("", hourly(5), 10) + a.take("", Config{Rate: Rate{5, time.Hour}}, 10)
		}
		require.Equal(a, 5, admitted)
	})
}

func TestStricter(t *testing.T) {
	ordered := []Config{
		{Rate: Rate{59, time.Minute}, Burst: 100}, {Rate: PerSecond(1), Burst: 1}, {Rate: Rate{60, time.Minute}, Policy: Window},
		{Rate: PerSecond(maxTokens), Burst: 1}, {Rate: Rate{1, time.Hour}, Shadow: true},
	}
	for i, a := range ordered {
		for j, b := range ordered {
			require.Equal(t, i < j, a.stricter(b), "%+v and %+v", a, b)
		}
	}
}

// admit acquires as many of a key's permits as possible.
func (a agreementTest) admit(name, key string, limit int) (admitted int, release func()) {
	l, err := NewConcurrency(a.client, name, limit)
	require.NoError(a, err)
	var holds []*recipes.Hold
	for {
		hold, _, err := l.TryAcquire(a.Context(), key)
		require.NoError(a, err)
		if hold == nil {
			break
		}
		holds = append(holds, hold)
	}
	return len(holds), func() {
		for _, hold := range holds {
			require.NoError(a, hold.Unlock(a.Context()))
		}
	}
}

func (a agreementTest) requirePermits(want int, name, key string, limit int) {
	a.Helper()
	admitted, release := a.admit(name, key, limit)
	require.Equal(a, want, admitted)
	release()
}

func (a agreementTest) semaphore(name string, limit int) *recipes.Semaphore {
	s, err := a.client.Semaphore(name, limit, nil)
	require.NoError(a, err)
	return s
}

func TestConcurrencyFollowsTheProgram(t *testing.T) {
	simulateAgreement(t, func(a agreementTest) {
		a.requirePermits(5, "api", "ann", 5)
		admitted, release := a.admit("api", "ann", 2)
		require.Equal(a, 2, admitted)
		a.requirePermits(0, "api", "ann", 5)
		release()
		a.requirePermits(5, "api", "ann", 5)

		require.NoError(a, a.semaphore("api/ann", 0).SetLimit(a.Context(), 3))
		a.requirePermits(3, "api", "ann", 5)
		require.Empty(a, a.warnings)
		a.requirePermits(3, "api", "ann", 1)
		require.ErrorContains(a, <-a.warnings, "has the stored limit 3 instead of 1")

		earlier, err := recipes.NewRegisterIn[int](a.client, "limit", "api/bob") // as v0.2.0 stored any limit
		require.NoError(a, err)
		_, err = earlier.CompareAndSwap(a.Context(), 0, 7)
		require.NoError(a, err)
		a.requirePermits(7, "api", "bob", 2)
		a.requirePermits(7, "api", "bob", 9)
	})
}

func TestConcurrencyKeyLeavesOtherLimitsAlone(t *testing.T) {
	for key, otherKey := range map[string]string{"exports": "", "exports/ann": "ann"} {
		simulateAgreement(t, func(a agreementTest) {
			a.requirePermits(5, "api", key, 5)
			for _, limit := range []int{1, 8} {
				a.requirePermits(limit, "api/exports", otherKey, limit)
				admitted, release := a.admit("api", key, 5)
				require.Equal(a, 5, admitted)
				a.requirePermits(limit, "api/exports", otherKey, limit)
				release()
			}
			require.NoError(a, a.semaphore("api/"+key, 0).SetLimit(a.Context(), 9))
			a.requirePermits(5, "api", key, 5)
			a.requirePermits(9, "api/exports", otherKey, 1)
		})
	}
	for _, limit := range []int{1, 5} {
		simulateAgreement(t, func(a agreementTest) {
			a.requirePermits(5, "api", "exports", 5)
			hold, err := a.semaphore("api/exports", limit).TryAcquire(a.Context(), limit)
			require.NoError(a, err)
			a.requirePermits(5, "api", "exports", 5)
			require.NoError(a, hold.Unlock(a.Context()))
		})
	}
}

func TestLimiterReportsThatItIsNearlyFull(t *testing.T) {
	simulateAgreement(t, func(a agreementTest) {
		l, err := New(a.client, "sms", &Options{Config: hourly(1), MaxIdleKeys: 10})
		require.NoError(a, err)
		defer func() { require.NoError(a, l.Close(a.Context())) }()
		groups := func() []recipes.Object {
			objects, err := a.client.Objects(a.Context(), recipes.Filter{Kinds: []recipes.Kind{recipes.KindGroup}})
			require.NoError(a, err)
			return objects
		}
		for _, key := range "123456789" {
			require.Empty(a, groups())
			_, err := l.Allow(a.Context(), string(key))
			require.NoError(a, err)
			time.Sleep(10 * time.Second)
		}
		usage, _ := groups()[0].Usage()
		require.Equal(a, "9 of 10 idle keys", usage.String())
		require.ErrorContains(a, <-a.warnings, "limiters/sms: this process uses 9 of 10 idle keys")
		time.Sleep(2 * time.Hour)
		require.Empty(a, groups())
	})
}
