package redis_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testcert"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/redis"
)

// TestRejectedCertificateAlwaysHasAdvice dials repeatedly, because the server's alert races with the client's first write.
func TestRejectedCertificateAlwaysHasAdvice(t *testing.T) {
	t.Parallel()
	ca := testcert.NewAuthority(t, "ca")
	cert, key := ca.Server(t, "db.example")
	_, addr := startTLS(t, testserver.TLS{Cert: cert, Key: key, ClientCA: ca.File})
	otherCert, otherKey := testcert.NewAuthority(t, "other").Client(t)
	for _, params := range []string{"", "&cert=" + otherCert + "&key=" + otherKey} {
		for range 15 {
			_, err := redis.DialLeases(t.Context(), "rediss://"+addr+"?server-name=db.example&cacert="+ca.File+params, nil)
			require.Error(t, err)
			require.Equal(t, 1, strings.Count(err.Error(), "cert=FILE and key=FILE"), err.Error())
		}
	}
}
