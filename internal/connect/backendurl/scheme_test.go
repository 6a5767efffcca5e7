package backendurl_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

func TestCanonical(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		"postgresql+psycopg2://u:p@h/db?a=b":         "postgresql://u:p@h/db?a=b",
		"postgis://h/db":                             "postgres://h/db",
		"jdbc:postgresql://h/db?ssl=true":            "postgresql://h/db?tls=true&ssl=true",
		"jdbc:postgresql://h/db?ssl&sslmode=require": "postgresql://h/db?ssl&sslmode=require",
		"jdbc:mysql://h/db?useUnicode=true":          "mysql://h/db?tls=preferred&useUnicode=true",
		"jdbc:mysql://h/db?password-file=f":          "mysql://h/db?tls=preferred&password-file=f",
		"jdbc:mysql://h/db?useSSL=false":             "mysql://h/db?useSSL=false",
		"mysql://u:p@tcp(h:1)/db":                    "mysql://u:p@h:1/db",
		"mysql://u:p@unix(/run/a&b)/db?x=y":          "mysql://u:p@/db?socket=/run/a%26b&x=y",
		"postgres://u@%2Frun%2Fpg:5433/db":           "postgres://u@/db?socket=/run/pg&port=5433",
		"valkeys://h":                                "rediss://h",
		"unix://:p@/run/redis.sock?db=2":             "redis://:p@/?socket=/run/redis.sock&db=2",
	} {
		require.Equal(t, want, backendurl.Canonical(raw), raw)
		require.Equal(t, want, backendurl.Canonical(want), "not idempotent")
	}
	for _, raw := range []string{"", "sqlite:a.db?x=mysql2://y", "sqlite:///a.db", "etcd://a,b/c?d", "mysql+ssl://h/db", "https://u@h/?a#b", "unix://relative"} {
		require.Equal(t, raw, backendurl.Canonical(raw))
	}
}
