package dynamodb_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsdb "github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

// openRejecting returns a client with the SDK's default retries. A proxy rejects each of its requests for which reject
// returns true. The access key is KEY1 at first, and the number increases whenever the SDK retrieves credentials.
func openRejecting(t *testing.T, server *dynaserver.Server, ttl time.Duration, code string, reject func(*http.Request) bool) *recipes.LeaseClient {
	forward := httputil.NewSingleHostReverseProxy(&neturl.URL{Scheme: "http", Host: server.Addr()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !reject(r) {
			forward.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"__type": "com.amazonaws.dynamodb.v20120810#%s", "message": "rejected"}`, code)
	}))
	t.Cleanup(proxy.Close)
	var keys atomic.Int64
	credentials := aws.NewCredentialsCache(aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: fmt.Sprint("KEY", keys.Add(1)), SecretAccessKey: "secret"}, nil
	}))
	client, err := dynamodb.Open(awsdb.New(awsdb.Options{Region: "us-east-1", BaseEndpoint: &proxy.URL, Credentials: credentials}),
		&dynamodb.Options{Table: "locks", Lease: leasetest.Options{TTL: quiet.SessionTTL(t, ttl), Poll: 20 * time.Millisecond}.Lease()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() }) // the proxy may reject the releases
	return client
}

func TestOutages(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	healthy := dial(t, url(server.Addr())+"&ttl=1h")
	const expired = "ExpiredTokenException"

	t.Run("ExpiredFromTheStart", func(t *testing.T) {
		client := openRejecting(t, server, time.Hour, expired, func(*http.Request) bool { return true })
		_, err := mutex(t, client, "never").Lock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrDenied)
	})
	t.Run("WaiterGetsNewCredentials", func(t *testing.T) {
		hold := lock(t, healthy, "waiter")
		var requests atomic.Int64
		client := openRejecting(t, server, time.Hour, expired, func(r *http.Request) bool {
			return requests.Add(1) > 2 && strings.Contains(r.Header.Get("Authorization"), "=KEY1/")
		})
		waiter := locktest.Async(testContext(t), mutex(t, client, "waiter").Lock)
		testwait.Eventually(t, "a rejection", func() bool { return requests.Load() > 2 })
		locktest.Unlock(t, hold)
		require.NoError(t, waiter.Wait(t).Err)
	})
	for code, text := range map[string]string{
		"ProvisionedThroughputExceededException": "DynamoDB is throttling requests to table locks",
		"ThrottlingException":                    "DynamoDB is throttling requests to table locks",
		"RequestLimitExceeded":                   "DynamoDB is throttling requests to table locks",
		expired:                                  "credentials have expired",
	} {
		t.Run("Holder"+code, func(t *testing.T) {
			tier.RealTime(t)
			t.Parallel()
			lockThenReject := func(name string, requests int64) (*recipes.Hold, *atomic.Int64) {
				const ttl = 10 * time.Second // leaves more than 3 s after five rejections
				remaining := new(atomic.Int64)
				hold := lock(t, openRejecting(t, server, ttl, code, func(*http.Request) bool { return remaining.Add(-1) >= 0 }), name+code)
				remaining.Store(requests)
				return hold, remaining
			}
			lost, _ := lockThenReject("lost", 1<<30)
			kept, remaining := lockThenReject("kept", 5)
			deadline := kept.Deadline()
			testwait.Eventually(t, "a renewal after the rejections", func() bool {
				return remaining.Load() < 0 && kept.Deadline().After(deadline) || kept.Context().Err() != nil
			})
			locktest.Unlock(t, kept)
			testwait.Await(t, lost.Context().Done(), "the deadline")
			require.ErrorContains(t, locktest.RequireLost(t, context.Cause(lost.Context()), recipes.LostExpired), text)
		})
	}
	t.Run("TimeoutNamesThrottling", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var requests atomic.Int64
		client := openRejecting(t, server, time.Hour, "ThrottlingException", func(*http.Request) bool {
			if requests.Add(1) == 2 {
				cancel()
				time.Sleep(100 * time.Millisecond) // lets the cancellation win
			}
			return true
		})
		_, err := client.Objects(ctx, recipes.Filter{})
		require.ErrorContains(t, err, "DynamoDB is throttling requests")
	})
}

// MaxWaiters limits the load of the suite's OwnLoad test. On a busy machine, the emulator falls more than a TTL behind
// the full load, and the clients of every test lose their locks.
func (*server) MaxWaiters() int { return 16 }
