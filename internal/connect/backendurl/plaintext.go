package backendurl

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

// CheckClearText is for a client that is about to send a password without TLS to the given servers, each as host:port. It returns
// ErrInvalid unless the URL has turned TLS off, or all of them are local.
func (u URL) CheckClearText(servers ...string) error {
	if i := slices.IndexFunc(servers, IsRemote); i >= 0 && u.TLS.Level != tlsconfig.Off {
		return invalid("would send the password to %s in clear text: add tls=true, or tls=false if you trust the network", servers[i])
	}
	return nil
}

// IsRemote reports whether a server may be on another machine. It does not resolve the name.
func IsRemote(server string) bool {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		host = server
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.Unmap().IsLoopback() && !ip.IsUnspecified()
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return host != "localhost" && !strings.HasSuffix(host, ".localhost") && !strings.HasPrefix(host, "/") // Unix socket
}
