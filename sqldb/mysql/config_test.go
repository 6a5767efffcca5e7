package mysql

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTLSServerNameComesFromURL(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]struct{ addr, name string }{
		"mysql://u@db.example/a?tls=true":      {"db.example:3306", "db.example"},
		"mysql://u@db.example:3307/a?tls=true": {"db.example:3307", "db.example"},
		"mysql://u@[::1]/a?tls=true":           {"[::1]:3306", "::1"},
	} {
		u, err := url.Parse(raw)
		require.NoError(t, err)
		config, err := parseConfig(u)
		require.NoError(t, err)
		require.Equal(t, want.addr, config.Addr)
		require.Equal(t, want.name, config.TLS.ServerName)
		require.Equal(t, "a", config.DBName)
	}
}
