package postgres_test

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/recipes"
)

// TestUnusableTLSParameters uses a server without TLS, so a URL connects only if it does not require TLS.
func TestUnusableTLSParameters(t *testing.T) {
	t.Parallel()
	database, _, _ := strings.Cut(pgserver.Start(t).Database(t), "?")
	ca := testcert.NewAuthority(t, "ca").File
	cert, certKey := testcert.SelfSigned(t)
	key := filepath.Join(t.TempDir(), "key.pem")
	require.NoError(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("x")}), 0o600))
	for query, want := range map[string]string{
		"sslmode=verify-full&sslmode=disable":                    "repeats sslmode",
		"sslmode=disable&sslmode=require":                        "repeats sslmode",
		"sslrootcert=a&sslrootcert=b":                            "sslrootcert only once",
		"channel_binding=require&channel_binding=disable":        "channel_binding only once",
		"sslmode=disable&channel_binding=require":                "disables TLS",
		"sslcert=" + key + "&sslkey=" + key + "&sslpassword=abc": "openssl pkey",
		"cert=" + key + "&key=" + key:                            "openssl pkey",
	} {
		err := dialAndLock(t, database+"?"+query)
		require.ErrorIs(t, err, recipes.ErrInvalid, query)
		require.ErrorContains(t, err, want, query)
	}
	for _, query := range []string{"sslmode=prefer&sslmode=require", "sslmode=require&sslmode=prefer"} {
		require.ErrorContains(t, dialAndLock(t, database+"?"+query), "TLS", "the stricter mode applies: %s", query)
	}
	for _, query := range []string{"sslrootcert=" + ca, "sslmode=prefer&sslrootcert=" + ca, "sslmode=allow&sslrootcert=" + ca, "sslcert=" + cert + "&sslkey=" + certKey} {
		require.ErrorContains(t, dialAndLock(t, database+"?"+query), "TLS", "a certificate is never ignored: %s", query)
	}
	for _, query := range []string{"sslmode=disable&sslrootcert=" + ca, "sslmode=disable&sslmode=disable", "serverVersion=16&charset=utf8", "encoding=unicode&pool=5&timeout=5000"} {
		require.NoError(t, dialAndLock(t, database+"?"+query), query)
	}
}
