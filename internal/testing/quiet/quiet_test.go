package quiet_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A recorder is a test with the given name that records a failure instead of failing.
type recorder struct {
	testing.TB
	name, failure string
}

func (r *recorder) Name() string                      { return r.name }
func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestShortTTLNeedsRealTime(t *testing.T) {
	refusal := func(t *testing.T, name string, ttl time.Duration) string {
		r := &recorder{TB: t, name: name}
		require.Equal(t, ttl, quiet.SessionTTL(r, ttl))
		return r.failure
	}
	require.Regexp(t, `a TTL of 59s is shorter than 1m0s.*tier\.RealTime`, refusal(t, "TestA", 59*time.Second))
	require.Empty(t, refusal(t, "TestA", time.Minute))
	synctest.Test(t, func(t *testing.T) { require.Empty(t, refusal(t, "TestA", time.Second)) })

	synctest.Test(t, func(*testing.T) { tier.RealTime(&recorder{TB: t, name: "TestA/b"}) }) // a bubble is never deferred
	for _, name := range []string{"TestA/b", "TestA/b/c"} {
		require.Empty(t, refusal(t, name, time.Second), name)
	}
	for _, name := range []string{"TestA", "TestA/bc", "TestB/b"} {
		require.NotEmpty(t, refusal(t, name, time.Second), name)
	}
}

func TestDialTTL(t *testing.T) {
	for url, refused := range map[string]bool{"?ttl=1.5s": true, "?a=b&ttl=2s..1h&c=d": true, "?ttl=1m&a=2s": false} {
		r := &recorder{TB: t, name: t.Name()}
		require.Zero(t, quiet.DialTTL(r, url, 0), url)
		require.Equal(t, refused, r.failure != "", url)
		require.Equal(t, time.Hour, quiet.DialTTL(t, url, time.Hour), url)
	}
	require.Equal(t, quiet.TTL, quiet.DialTTL(t, "?max-ttl=1s", 0))
}

func TestDefaultTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, quiet.TTL, quiet.PromptTTL(t, &struct{ quiet.Notifier }{}))
		require.Equal(t, quiet.TTL, quiet.SessionTTL(t, 0))
		require.Less(t, quiet.PromptTTL(t, struct{}{}), quiet.RealTimeTTL)
		require.Equal(t, quiet.RealTimeTTL, quiet.SessionTTL(t, 0))
	})
	require.Equal(t, quiet.TTL, quiet.SessionTTL(t, 0), "the declaration ends with its test")
}
