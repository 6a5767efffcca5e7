package dynamodb_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	awsdb "github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

type attributes = map[string]types.AttributeValue

// awsClient returns an AWS SDK client for the server at addr.
func awsClient(t testing.TB, addr string) *awsdb.Client {
	t.Helper()
	noKeepAlive := awshttp.NewBuildableClient().WithTransportOptions(func(tr *http.Transport) { tr.DisableKeepAlives = true })
	cfg, err := config.LoadDefaultConfig(t.Context(), config.WithRegion("us-east-1"), config.WithHTTPClient(noKeepAlive))
	require.NoError(t, err)
	return awsdb.NewFromConfig(cfg, func(o *awsdb.Options) { o.BaseEndpoint = aws.String("http://" + addr) })
}

// dial returns a client whose timeouts tolerate a slow machine.
func dial(t testing.TB, url string) *recipes.LeaseClient {
	t.Helper()
	o := &dynamodb.Options{}
	o.Lease.TTL = quiet.DialTTL(t, url, 0)
	o.Lease.Client.ConnectTimeout, o.Lease.Client.CloseTimeout = quiet.Timeout, quiet.Timeout
	c, err := dynamodb.Dial(t.Context(), url, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func mutex(t testing.TB, c *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutex(t, c, name).Lock)
}

func get(t testing.TB, client *awsdb.Client, name string) attributes {
	t.Helper()
	out, err := client.GetItem(testContext(t), &awsdb.GetItemInput{
		TableName: aws.String("locks"), Key: attributes{"key": text(name)}, ConsistentRead: aws.Bool(true),
	})
	require.NoError(t, err)
	return out.Item
}

func put(t testing.TB, client *awsdb.Client, item attributes) {
	t.Helper()
	_, err := client.PutItem(testContext(t), &awsdb.PutItemInput{TableName: aws.String("locks"), Item: item})
	require.NoError(t, err)
}

func text(s string) types.AttributeValue { return &types.AttributeValueMemberS{Value: s} }

// foreignLock returns an item as the AWS lock client writes it.
func foreignLock(name, version string, more attributes) attributes {
	item := attributes{"key": text(name), "ownerName": text("java"), "leaseDuration": text("1000"), "recordVersionNumber": text(version)}
	maps.Copy(item, more)
	return item
}

// testStoredAttributes checks the item of a held lock and of a released one.
func testStoredAttributes(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())+"&ttl=7m"), awsClient(t, server.Addr())
	h := lock(t, c, "item")
	item := get(t, client, "item")
	require.Equal(t, text(h.SessionID()), item["ownerName"])
	require.Equal(t, text("420000"), item["leaseDuration"])
	require.IsType(t, &types.AttributeValueMemberS{}, item["recordVersionNumber"])
	require.IsType(t, &types.AttributeValueMemberB{}, item["data"])
	require.NotContains(t, item, "isReleased")
	require.Len(t, item, 6)
	require.NoError(t, h.Unlock(testContext(t)))
	after := get(t, client, "item")
	require.Equal(t, text("1"), after["isReleased"])
	require.Equal(t, item["fencingToken"], after["fencingToken"])
	require.NotEqual(t, item["recordVersionNumber"], after["recordVersionNumber"])
	require.NotContains(t, after, "data")
}

// testForeignHolderKeepsLockByRenewing checks that another library's lock is taken over only after its version has been
// unchanged for the holder's lease duration.
func testForeignHolderKeepsLockByRenewing(t *testing.T, server *dynaserver.Server) {
	tier.RealTime(t)
	c, client := dial(t, url(server.Addr())+"&poll=20ms"), awsClient(t, server.Addr())
	const lease = 3 * time.Second
	length := attributes{"leaseDuration": text(fmt.Sprint(lease.Milliseconds()))}
	put(t, client, foreignLock("foreign", "1", length))
	m := mutex(t, c, "foreign")
	_, err := m.TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	got := make(chan time.Time, 1)
	go func() {
		if h, err := m.Lock(testContext(t)); err == nil {
			got <- time.Now()
			_ = h.Unlock(testContext(t)) // on failure, Close releases it
		}
	}()
	var last time.Time
	for version := range 12 { // for longer than the lease
		last = time.Now()
		put(t, client, foreignLock("foreign", strings.Repeat("v", version+1), length))
		select {
		case <-got:
			t.Fatal("the lock was taken over while its holder was renewing it")
		case <-time.After(lease / 10): // between renewals
		}
	}
	require.GreaterOrEqual(t, (<-got).Sub(last), lease)
}

// testTokensIncreaseAfterForeignWrite lets another library release the lock by replacing the item and by deleting it.
// Both discard the last fencing token.
func testTokensIncreaseAfterForeignWrite(t *testing.T, server *dynaserver.Server) {
	c, client := dial(t, url(server.Addr())), awsClient(t, server.Addr())
	first := lock(t, c, "released")
	require.NoError(t, first.Unlock(testContext(t)))
	put(t, client, foreignLock("released", "1", attributes{"isReleased": text("1")}))
	second := lock(t, c, "released")
	require.Greater(t, second.Token(), first.Token())
	require.NoError(t, second.Unlock(testContext(t)))
	_, err := client.DeleteItem(testContext(t), &awsdb.DeleteItemInput{TableName: aws.String("locks"), Key: attributes{"key": text("released")}})
	require.NoError(t, err)
	third := lock(t, c, "released")
	require.Greater(t, third.Token(), second.Token())
	require.NoError(t, third.Unlock(testContext(t)))
}

// testForeignTakeoverLosesHold checks that another library's conditional takeover fails after a renewal, and that the
// holder detects a takeover that succeeds.
func testForeignTakeoverLosesHold(t *testing.T, server *dynaserver.Server) {
	tier.RealTime(t)
	c, client := dial(t, url(server.Addr())+"&ttl=4s"), awsClient(t, server.Addr())
	h := lock(t, c, "takeover")
	takeOver := func(version types.AttributeValue) error {
		_, err := client.PutItem(testContext(t), &awsdb.PutItemInput{
			TableName: aws.String("locks"), Item: foreignLock("takeover", "mine", nil),
			ConditionExpression: aws.String("recordVersionNumber = :seen"), ExpressionAttributeValues: attributes{":seen": version},
		})
		return err
	}
	seen := get(t, client, "takeover")["recordVersionNumber"]
	before := h.Deadline()
	require.Eventually(t, func() bool { return h.Deadline().After(before) }, waitTimeout, 5*time.Millisecond)
	var refused *types.ConditionalCheckFailedException
	require.ErrorAs(t, takeOver(seen), &refused)
	require.NoError(t, h.Context().Err())

	put(t, client, foreignLock("takeover", "mine", nil))
	testwait.Await(t, h.Context().Done(), "the holder to lose the lock")
	require.ErrorIs(t, h.Unlock(testContext(t)), recipes.ErrLost)
	require.Equal(t, text("mine"), get(t, client, "takeover")["recordVersionNumber"])
}

// TestLeaseDurationWithUnitExpires checks that a duration with a unit, as dynamolock writes it, is honored for exactly
// that long. A lock with a malformed duration never expires.
func TestLeaseDurationWithUnitExpires(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	c, client := dial(t, url(server.Addr())+"&poll=20ms"), awsClient(t, server.Addr())
	for name, lease := range map[string]string{"seconds": "1.5s", "milliseconds": "1500"} {
		start := time.Now()
		put(t, client, foreignLock(name, "1", attributes{"leaseDuration": text(lease)}))
		require.NoError(t, lock(t, c, name).Unlock(testContext(t)))
		require.GreaterOrEqual(t, time.Since(start), 1500*time.Millisecond, lease)
	}
	for _, lease := range []string{"", "0", "-1s", "soon"} {
		put(t, client, foreignLock("unknown", "1", attributes{"leaseDuration": text(lease)}))
		_, err := mutex(t, c, "unknown").TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrHeld, lease)
	}
}

// testTryLockTakesOverExpiredLock checks that repeated TryLock calls are enough to detect a dead holder.
func testTryLockTakesOverExpiredLock(t *testing.T, server *dynaserver.Server) {
	tier.RealTime(t)
	c, client := dial(t, url(server.Addr())), awsClient(t, server.Addr())
	start := time.Now()
	put(t, client, foreignLock("dead", "1", nil))
	m := mutex(t, c, "dead")
	require.Eventually(t, func() bool {
		h, err := m.TryLock(testContext(t))
		if err != nil {
			return false
		}
		require.NoError(t, h.Unlock(testContext(t)))
		return true
	}, waitTimeout, 20*time.Millisecond)
	require.GreaterOrEqual(t, time.Since(start), time.Second)
}

// A countingProxy counts requests and can throttle them.
type countingProxy struct {
	addr string

	mu       sync.Mutex
	counts   map[string]int // by operation
	throttle int            // number of requests still to reject
}

func newCountingProxy(t testing.TB, server *dynaserver.Server) *countingProxy {
	t.Helper()
	target, err := neturl.Parse("http://" + server.Addr())
	require.NoError(t, err)
	f := &countingProxy{counts: map[string]int{}}
	proxy := httputil.NewSingleHostReverseProxy(target)
	transport := &http.Transport{}
	proxy.Transport = transport
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
		f.mu.Lock()
		f.counts[operation]++
		refuse := f.throttle > 0
		f.throttle--
		f.mu.Unlock()
		if refuse {
			w.Header().Set("Content-Type", "application/x-amz-json-1.0")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"__type":"com.amazonaws.dynamodb.v20120810#ProvisionedThroughputExceededException","message":"too much"}`)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		s.Close()
		transport.CloseIdleConnections()
	})
	f.addr = s.Listener.Addr().String()
	return f
}

func (f *countingProxy) reset(throttle int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.counts)
	f.throttle = throttle
}

func (f *countingProxy) count() map[string]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.counts)
}

// testRequestCounts counts the requests of an uncontended lock and unlock, and of attempts on a held lock.
func testRequestCounts(t *testing.T, server *dynaserver.Server) {
	f := newCountingProxy(t, server)
	c, other := dial(t, url(f.addr)), dial(t, url(server.Addr()))
	f.reset(0)
	for range 2 {
		require.NoError(t, lock(t, c, "cost").Unlock(testContext(t)))
	}
	require.Equal(t, map[string]int{"DescribeTable": 1, "UpdateItem": 4}, f.count()) // only the first lock checks for replicas

	h := lock(t, other, "cost")
	m := mutex(t, c, "cost")
	_, err := m.TryLock(testContext(t)) // observes the holder
	require.ErrorIs(t, err, recipes.ErrHeld)
	f.reset(0)
	for range 3 {
		_, err := m.TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
	}
	require.Equal(t, map[string]int{"GetItem": 3}, f.count())
	require.NoError(t, h.Unlock(testContext(t)))
}

// testThrottlingIsNotReportedAsHeld throttles requests briefly, which retries must hide, and then for longer than
// TryLock retries.
func testThrottlingIsNotReportedAsHeld(t *testing.T, server *dynaserver.Server) {
	f := newCountingProxy(t, server)
	c := dial(t, url(f.addr)+"&ttl=4m")                            // a request may take a quarter of the TTL
	require.NoError(t, lock(t, c, "first").Unlock(testContext(t))) // checks for replicas
	m := mutex(t, c, "throttled")
	f.reset(2)
	h, err := m.TryLock(testContext(t))
	require.NoError(t, err)
	require.Equal(t, 3, f.count()["UpdateItem"])
	f.reset(2)
	require.NoError(t, h.Unlock(testContext(t)))

	f.reset(1_000_000)
	_, err = m.TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.NotErrorIs(t, err, recipes.ErrHeld)
	got := make(chan error, 1)
	go func() {
		got <- m.Do(testContext(t), func(context.Context, *recipes.Hold) error { return nil })
	}()
	require.Eventually(t, func() bool { return f.count()["UpdateItem"] > 5 }, waitTimeout, 5*time.Millisecond)
	f.reset(0)
	require.NoError(t, <-got)
}

func TestDialRejectsInvalidURL(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{
		"", "dynamodb:", "dynamodb:///locks", "redis://us-east-1/locks", "dynamodb://u:p@us-east-1/locks", "dynamodb://us-east-1/a",
		"dynamodb://us-east-1/lo cks", "dynamodb://us-east-1/locks?ttl=0s", "dynamodb://us-east-1/locks?x=1", "dynamodb://us-east-1/locks?ttl=1ms",
		"dynamodb://us-east-1/locks#a",
	} {
		_, err := dynamodb.Dial(t.Context(), bad, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, bad)
	}
}

func testInvalidInputIsRejected(t *testing.T, server *dynaserver.Server) {
	_, err := dynamodb.Open(nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	unusedAddr, err := freeport.Addr()
	require.NoError(t, err)
	short := &dynamodb.Options{Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: time.Second}}}
	_, err = dynamodb.Dial(t.Context(), url(unusedAddr), short)
	require.ErrorIs(t, err, recipes.ErrUnavailable)

	client := awsClient(t, server.Addr())
	c, err := dynamodb.Open(client, &dynamodb.Options{Table: "missing"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	_, err = mutex(t, c, "a").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "Migrate")
	require.NoError(t, dynamodb.Migrate(testContext(t), client, &dynamodb.Options{Table: "missing"}))
	require.NoError(t, dynamodb.Migrate(testContext(t), client, &dynamodb.Options{Table: "missing"}))
	require.NoError(t, lock(t, c, "a").Unlock(testContext(t)))
}
