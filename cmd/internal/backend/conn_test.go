package backend

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The test stops each driver at its warning, which precedes any connection attempt.
func TestOpenWarnsAboutPasswordWithoutTLS(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // ensure that nothing is sent
	for _, url := range []string{
		"etcd://ann@db.invalid", "zk://ann@db.invalid", "redis://ann@db.invalid", "redlock://ann@a.invalid,b.invalid,c.invalid",
		"redis://db.invalid?master=m&sentinel-user=s", "mysql://ann@db.invalid/locks", "postgres://ann@db.invalid/locks?sslmode=disable",
	} {
		var warnings []string
		done := make(chan struct{})
		go func() {
			defer close(done)
			b, err := Parse(url)
			if err != nil {
				t.Error(err)
				return
			}
			b.warn = func(problem string) {
				warnings = append(warnings, problem)
				runtime.Goexit()
			}
			_, err = b.Open(ctx, Options{})
			t.Errorf("%s: opened without a warning: %v", url, err)
		}()
		<-done
		require.Len(t, warnings, 1, url)
		require.True(t, strings.HasPrefix(warnings[0], "the password can be intercepted because the connection does not use TLS: add "), warnings[0])
	}
}
