package elections

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForwardedRequestIsNotLocal(t *testing.T) {
	t.Parallel()
	r := &http.Request{RemoteAddr: "127.0.0.1:5000", Host: "127.0.0.1:8701", Header: http.Header{}}
	require.True(t, isLocal(r))
	for _, name := range []string{"X-Forwarded-For", "X-Real-Ip", "Forwarded", "Origin"} {
		r.Header = http.Header{name: {"192.0.2.1"}}
		require.False(t, isLocal(r), name)
	}
}
