package backendurl

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// WarnUnprotected warns, if warn is not nil, of a password that goes to servers without TLS, which secure
// in the URL asks for. It says nothing if all servers are on this machine. Servers are host:port.
func WarnUnprotected(warn func(problem string), servers []string, secure string) {
	if warn != nil && slices.ContainsFunc(servers, remote) {
		warn("the password can be intercepted because the connection does not use TLS: add " + secure + " to the URL")
	}
}

// remote reports whether a server may be on another machine, as far as its name tells.
func remote(server string) bool {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		host = server
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.Unmap().IsLoopback() && !ip.IsUnspecified()
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return host != "localhost" && !strings.HasSuffix(host, ".localhost") && !strings.HasPrefix(host, "/") // a socket
}
