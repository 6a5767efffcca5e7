package etcd

import (
	"context"
	"crypto/tls"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

// With --listen-client-http-urls, the client port serves only gRPC, and etcd does not reveal its HTTP port. It does list its peer
// URLs, which always serve HTTP, although a firewall or a separate CA can keep clients out.

// A peerPort is a member's port for other members.
type peerPort struct {
	member, cluster uint64
	url             *url.URL
}

// listPeers returns the peer URLs that can lead this client to a member. It returns none after an error.
func (s *store) listPeers(ctx context.Context) (peers []peerPort) {
	var list pb.MemberListResponse
	if s.sendCheck(ctx, s.router, pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, &list) != nil {
		return nil
	}
	// The default peer URL of a remote member is localhost, where another etcd could answer with this client's own clock.
	local := slices.ContainsFunc(s.client.Endpoints(), isLocalEndpoint)
	for _, m := range list.Members {
		for _, text := range m.PeerURLs {
			if u, err := url.Parse(text); err == nil && (u.Scheme == "http" || u.Scheme == "https") && (local || !isLocalEndpoint(u.Host)) {
				peers = append(peers, peerPort{m.ID, list.Header.GetClusterId(), u})
			}
		}
	}
	return peers
}

// isLocalEndpoint reports whether an address, which may have a scheme, is on this machine.
func isLocalEndpoint(endpoint string) bool {
	if _, rest, ok := strings.Cut(endpoint, "://"); ok {
		endpoint = rest
	}
	return !backendurl.IsRemote(endpoint)
}

// readDate returns the peer's clock. secure is nil unless the driver has TLS settings.
func (p peerPort) readDate(ctx context.Context, secure *tlsconfig.Loader) (time.Time, bool) {
	switch {
	case p.url.Scheme == "http":
		secure = nil
	case secure == nil:
		secure = tlsconfig.Fixed(&tls.Config{})
	}
	date, header, ok := requestDate(ctx, p.url.Host, "/members", secure)
	return date, ok && header.Get("X-Etcd-Cluster-ID") == strconv.FormatUint(p.cluster, 16)
}
