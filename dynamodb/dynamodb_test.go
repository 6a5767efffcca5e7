package dynamodb_test

import (
	"context"
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestMain(m *testing.M) {
	for name, value := range map[string]string{ // dynalite accepts any credentials
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_EC2_METADATA_DISABLED": "true",
	} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	leasetest.Main(m, open)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, func(t testing.TB) leasetest.Server { return &server{dynaserver.Start(t)} })
}

// TestItems runs tests that share one server, because starting a server takes longer than most of them do.
func TestItems(t *testing.T) {
	t.Parallel()
	server := dynaserver.Start(t)
	for name, test := range map[string]func(*testing.T, *dynaserver.Server){
		"StoredAttributes":                 testStoredAttributes,
		"ForeignHolderKeepsLockByRenewing": testForeignHolderKeepsLockByRenewing,
		"TokensIncreaseAfterForeignWrite":  testTokensIncreaseAfterForeignWrite,
		"ForeignTakeoverLosesHold":         testForeignTakeoverLosesHold,
		"TryLockTakesOverExpiredLock":      testTryLockTakesOverExpiredLock,
		"Prune":                            testPrune,
		"RequestCounts":                    testRequestCounts,
		"ThrottlingIsNotReportedAsHeld":    testThrottlingIsNotReportedAsHeld,
		"InvalidInputIsRejected":           testInvalidInputIsRejected,
		"FenceRejectsFormerHolder":         testFenceRejectsFormerHolder,
		"ForeignItemIsNeverModified":       testForeignItemIsNeverModified,
		"MalformedTokenIsReplaced":         testMalformedTokenIsReplaced,
		"PermissionTable":                  testPermissionTable,
		"ScratchItemIsRemoved":             testScratchItemIsRemoved,
		"LateWritesHaveNoEffect":           testLateWritesHaveNoEffect,
		"FutureVersionIsTolerated":         testFutureVersionIsTolerated,
		"LateAcquireDoesNotReviveHold":     testLateAcquireDoesNotReviveHold,
		"TableStatuses":                    testTableStatuses,
		"DialWaitsForCreation":             testDialWaitsForCreation,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, server)
		})
	}
}

func TestExistingOptionDoesNotCreateTable(t *testing.T) {
	t.Parallel()
	to := url(dynaserver.Start(t).Addr())
	existing := &dynamodb.Options{Existing: true}
	for range 2 { // the first attempt must not have created the table
		_, err := dynamodb.Dial(t.Context(), to, existing)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorIs(t, err, recipes.ErrNoStore)
	}
	for _, o := range []*dynamodb.Options{nil, existing} {
		client, err := dynamodb.Dial(t.Context(), to, o)
		require.NoError(t, err)
		require.NoError(t, client.Close())
	}
}

// server implements leasetest.Server.
type server struct{ *dynaserver.Server }

func (s *server) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	to := s.URL()
	if o.Link != nil {
		to = url(o.Link.(*link).Addr())
	}
	c, err := open(t.Context(), to, o)
	require.NoError(t, err)
	return c
}

func (s *server) URL() string { return url(s.Addr()) }

func open(ctx context.Context, url string, o leasetest.Options) (leasetest.Client, error) {
	c, err := dynamodb.Dial(ctx, url, &dynamodb.Options{Lease: o.Lease()})
	if err != nil {
		return nil, err
	}
	return leasetest.Fenced(c), nil
}

func url(addr string) string { return "dynamodb://us-east-1/locks?endpoint=http://" + addr }

func (s *server) Link(t testing.TB) leasetest.Link { return &link{newLink(t, s.Addr())} }

func newLink(t testing.TB, addr string) *faultlink.Link {
	t.Helper()
	l, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return l
}

func (s *server) Restart(t testing.TB) bool {
	s.Server.Restart(t)
	return true
}

type link struct{ *faultlink.Link }

func (l *link) StallRequests() { l.Stall(faultlink.Requests) }
func (l *link) StallReplies()  { l.Stall(faultlink.Replies) }
func (l *link) StallBoth()     { l.Stall(faultlink.Both) }

const waitTimeout = testwait.Timeout

var testContext = testwait.Context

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

// BenchmarkLockUnlock measures an uncontended lock and unlock on dynalite, which is not representative of DynamoDB.
func BenchmarkLockUnlock(b *testing.B) {
	c := dial(b, url(dynaserver.Start(b).Addr()))
	m := mutex(b, c, "bench")
	for b.Loop() {
		h, err := m.Lock(b.Context())
		require.NoError(b, err)
		require.NoError(b, h.Unlock(b.Context()))
	}
}
