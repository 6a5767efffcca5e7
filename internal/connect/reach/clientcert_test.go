package reach_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/reach"
)

func TestDroppedConnectionSuggestsClientCertificate(t *testing.T) {
	t.Parallel()
	reset := &net.OpError{Op: "write", Err: syscall.ECONNRESET}
	for name, test := range map[string]struct {
		auth tls.ClientAuthType
		err  error
		want bool
	}{
		"reset":                    {tls.RequireAnyClientCert, reset, true},
		"broken pipe":              {tls.RequireAnyClientCert, syscall.EPIPE, true},
		"closed":                   {tls.RequireAnyClientCert, io.EOF, true},
		"no certificate requested": {tls.NoClientCert, reset, false},
		"another error":            {tls.RequireAnyClientCert, errors.New("unknown authority"), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewUnstartedServer(nil)
			server.TLS, server.Config.ErrorLog = &tls.Config{ClientAuth: test.auth}, log.New(io.Discard, "", 0)
			server.StartTLS()
			defer server.Close()
			service := reach.Service{Protocol: reach.Redis, Servers: []string{server.Listener.Addr().String()}, TLS: true}
			err := service.Connect(t.Context(), 0, func(context.Context) error { return test.err })
			require.Equal(t, test.want, strings.Contains(err.Error(), "cert=FILE and key=FILE"), err.Error())
		})
	}
}
