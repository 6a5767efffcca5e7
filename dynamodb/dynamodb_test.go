package dynamodb_test

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/testing/dynaserver"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestMain(m *testing.M) {
	for name, value := range map[string]string{ // dynalite accepts any credentials
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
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
		"RequestCounts":                    testRequestCounts,
		"ThrottlingIsNotReportedAsHeld":    testThrottlingIsNotReportedAsHeld,
		"InvalidInputIsRejected":           testInvalidInputIsRejected,
		"FenceRejectsFormerHolder":         testFenceRejectsFormerHolder,
		"ForeignItemIsNeverModified":       testForeignItemIsNeverModified,
		"MalformedTokenIsReplaced":         testMalformedTokenIsReplaced,
		"DocumentedPermissionsSuffice":     testDocumentedPermissionsSuffice,
		"LateWritesHaveNoEffect":           testLateWritesHaveNoEffect,
		"FutureVersionIsTolerated":         testFutureVersionIsTolerated,
		"LateAcquireDoesNotReviveHold":     testLateAcquireDoesNotReviveHold,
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

func (s *server) Link(t testing.TB) leasetest.Link {
	t.Helper()
	l, err := faultlink.New(s.Addr())
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return &link{l}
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
