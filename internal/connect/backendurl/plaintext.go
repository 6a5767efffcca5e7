package backendurl

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// WarnPlaintext warns that a password is sent without TLS, unless warn is nil or all servers are local. Each server
// is host:port. tlsParam is the URL parameter that enables TLS.
func WarnPlaintext(warn func(problem string), servers []string, tlsParam string) {
	if warn != nil && slices.ContainsFunc(servers, isRemote) {
		warn("the password can be intercepted because the connection does not use TLS: add " + tlsParam + " to the URL")
	}
}

// isRemote reports whether a server may be on another machine. It does not resolve the name.
func isRemote(server string) bool {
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
