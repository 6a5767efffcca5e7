package podlabel

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
)

// A stub lists no pods, and responds to patches with a given status. The CLI's tests use a real API server.
type stub struct{ code, patches atomic.Int64 }

func (s *stub) RoundTrip(r *http.Request) (*http.Response, error) {
	code := http.StatusOK
	if r.Method == http.MethodPatch {
		s.patches.Add(1)
		code = int(s.code.Load())
	}
	return &http.Response{StatusCode: code, Header: http.Header{"Retry-After": {"60"}}, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestOutage(t *testing.T) {
	for code, want := range map[int64]struct {
		text       string
		maxPatches int64
	}{
		http.StatusTooManyRequests:    {"throttling", 1},
		http.StatusServiceUnavailable: {"throttling", 1},
		http.StatusUnauthorized:       {"its authenticator is unavailable", 62},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &stub{}
			server.code.Store(code)
			api, err := kubeapi.New(&rest.Config{Host: "http://127.0.0.1", Transport: server})
			require.NoError(t, err)
			label := &Label{key: "leader", value: "x", pod: "a", api: api, path: "/pods"}
			lead, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var failures []error
			label.Keep(lead, func(err error) { failures = append(failures, err) })
			require.Len(t, failures, 1)
			require.ErrorContains(t, failures[0], want.text)
			require.LessOrEqual(t, server.patches.Load(), want.maxPatches)

			server.code.Store(http.StatusOK)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.NoError(t, label.Remove(ctx), "the removal must not wait for the pause to end")
		})
	}
}
