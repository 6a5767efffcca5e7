package k8s_test

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/kubeserver"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes/leasetest"
)

func TestMain(m *testing.M) {
	if kind := os.Getenv(candidateEnv); kind != "" {
		os.Exit(runCandidate(kind, os.Args[1], os.Args[2], os.Args[3]))
	}
	kubeapi.DisableLogging()
	leasetest.Main(m, open)
}

func TestConformance(t *testing.T) {
	leasetest.Run(t, func(t testing.TB) leasetest.Server { return newCluster(t, kubeserver.Start(t)) })
}

// TestLeases runs tests that share one server, each in its own namespace.
func TestLeases(t *testing.T) {
	webhook := startAuthenticator(t)
	server := kubeserver.Start(t, webhook.flags...)
	t.Run("KubeconfigList", func(t *testing.T) { testKubeconfigList(t, newCluster(t, server)) })
	t.Run("WaiterSurvivesServerRestart", func(t *testing.T) { testWaiterSurvivesServerRestart(t, newCluster(t, server)) })
	for name, test := range map[string]func(*testing.T, *cluster){
		"StoredFields":                  testStoredFields,
		"DeletedLeaseLosesHold":         testDeletedLeaseLosesHold,
		"ForeignFieldsArePreserved":     testForeignFieldsArePreserved,
		"RequestCounts":                 testRequestCounts,
		"WatchWakesWaiter":              testWatchWakesWaiter,
		"ExpiryIgnoresHolderClock":      testExpiryIgnoresHolderClock,
		"ClientGoSeesRenewals":          testClientGoSeesRenewals,
		"WaiterReplacesDeadConnection":  testWaiterReplacesDeadConnection,
		"ShortDeadlinesKeepConnection":  testShortDeadlinesKeepConnection,
		"DeadConnectionIsReplaced":      testDeadConnectionIsReplaced,
		"ForeignLeaderIsReported":       testForeignLeaderIsReported,
		"MinimalRolesSuffice":           testMinimalRolesSuffice,
		"PermissionTable":               testPermissionTable,
		"CredentialPluginRecovers":      testCredentialPluginRecovers,
		"AuthenticatorOutage":           webhook.testOutage,
		"Prune":                         testPrune,
		"Throttling":                    testThrottling,
		"Kubeconfigs":                   testKubeconfigs,
		"RotatedTokenFile":              testRotatedTokenFile,
		"DialErrors":                    testDialErrors,
		"ListReadsAllPages":             testListReadsAllPages,
		"ElectionSharedWithClientGo":    testElectionSharedWithClientGo,
		"LateCreationDoesNotReviveHold": testLateCreationDoesNotReviveHold,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newCluster(t, server))
		})
	}
}

// A cluster is a namespace on a server. It implements leasetest.Server.
type cluster struct {
	*kubeserver.Server
	namespace, url string
}

func newCluster(t testing.TB, s *kubeserver.Server) *cluster {
	namespace := s.Namespace(t)
	return &cluster{s, namespace, s.URL(t, s.Addr, namespace)}
}

func (c *cluster) URL() string { return c.url }

func (c *cluster) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	url := c.url
	if o.Link != nil {
		url = c.Server.URL(t, o.Link.(*link).Addr(), c.namespace)
	}
	client, err := open(t.Context(), url, o)
	require.NoError(t, err)
	return client
}

func open(ctx context.Context, url string, o leasetest.Options) (leasetest.Client, error) {
	client, err := k8s.Dial(ctx, url, &k8s.Options{Lease: o.Lease()})
	if err != nil {
		return nil, err
	}
	return leasetest.Fenced(client), nil
}

func (c *cluster) Link(t testing.TB) leasetest.Link { return &link{newLink(t, c.Addr)} }

func (c *cluster) Restart(t testing.TB) bool {
	c.Server.Restart(t)
	return true
}

func newLink(t testing.TB, target string) *faultlink.Link {
	t.Helper()
	l, err := faultlink.New(target)
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return l
}

type link struct{ *faultlink.Link }

func (l *link) StallRequests() { l.Stall(faultlink.Requests) }
func (l *link) StallReplies()  { l.Stall(faultlink.Replies) }
func (l *link) StallBoth()     { l.Stall(faultlink.Both) }

func TestDelivery(t *testing.T) {
	c := newCluster(t, kubeserver.Start(t))
	admin, err := rest.HTTPClientFor(c.admin())
	require.NoError(t, err)
	t.Cleanup(func() { utilnet.CloseIdleConnectionsFor(admin.Transport) })
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		config := c.admin()
		if o.Gate != nil {
			config = &rest.Config{Host: "http://" + delivery.HTTPProxy(t, o.Gate, delivery.REST, config.Host, admin.Transport)}
		}
		client, err := k8s.Open(config, &k8s.Options{Namespace: c.namespace, Lease: o.Lease()})
		require.NoError(t, err)
		return leasetest.Fenced(client)
	})
}
