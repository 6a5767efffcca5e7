package dynamodb_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	server, transport := dynaserver.Start(t), &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	dial(t, url(server.Addr())) // creates the table
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		addr := server.Addr()
		if o.Gate != nil {
			addr = delivery.HTTPProxy(t, o.Gate, delivery.DynamoDB, "http://"+addr, transport)
		}
		c, err := dynamodb.Dial(t.Context(), url(addr), &dynamodb.Options{Lease: o.Lease()})
		require.NoError(t, err)
		return leasetest.Fenced(c)
	})
}
