package backend

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestUnprotectedPassword has URLs with a password for another machine, with TLS and without. It ends where a
// client says that others can learn the password, which is before it connects.
func TestUnprotectedPassword(t *testing.T) {
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // nothing is to be sent in any case
	for _, url := range []string{
		"etcd://ann@db.invalid", "zk://ann@db.invalid", "redis://ann@db.invalid", "redlock://ann@a.invalid,b.invalid,c.invalid",
		"redis://db.invalid?master=m&sentinel-user=s", "mysql://ann@db.invalid/locks", "postgres://ann@db.invalid/locks?sslmode=disable",
	} {
		var said []string
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			b, err := Parse(url)
			if err != nil {
				t.Error(err)
				return
			}
			b.warn = func(problem string) {
				said = append(said, problem)
				runtime.Goexit()
			}
			_, err = b.Open(ctx, Options{})
			t.Errorf("%s: it was opened without a warning: %v", url, err)
		}()
		<-ended
		require.Len(t, said, 1, url)
		require.True(t, strings.HasPrefix(said[0], "the password can be intercepted because the connection does not use TLS: add "), said[0])
	}
}
