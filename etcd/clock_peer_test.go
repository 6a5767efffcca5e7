package etcd

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPeerMustBelongToTheCluster(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Etcd-Cluster-ID", "ab") }))
	defer server.Close()
	u, err := url.Parse(server.URL)
	require.NoError(t, err)
	for cluster, want := range map[uint64]bool{0xab: true, 0xac: false} {
		_, ok := peerPort{cluster: cluster, url: u}.readDate(t.Context(), nil)
		require.Equal(t, want, ok)
	}
}

func TestLocalEndpoints(t *testing.T) {
	for endpoint, want := range map[string]bool{
		"localhost:2380": true, "http://127.0.0.1:2379": true, "[::1]:2380": true, "0.0.0.0:2380": true, "unix:///run/etcd": true,
		"etcd.example:2380": false, "https://192.0.2.1:2379": false,
	} {
		require.Equal(t, want, isLocalEndpoint(endpoint), endpoint)
	}
}
