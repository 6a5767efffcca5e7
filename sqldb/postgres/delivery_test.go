package postgres_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	server := pgserver.Start(t)
	direct := server.Database(t)
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		url := direct
		if o.Gate != nil {
			url = strings.Replace(url, server.Addr(), delivery.TCPProxy(t, o.Gate, delivery.PostgreSQL, server.Addr()), 1)
		}
		c, err := postgres.Dial(t.Context(), url, &postgres.Options{Options: sqldb.Options{Lease: o.Lease()}})
		require.NoError(t, err)
		return leasetest.Fenced(c)
	})
}
