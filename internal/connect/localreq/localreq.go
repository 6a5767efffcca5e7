// Package localreq recognizes the HTTP requests that a server may trust because they come from its own machine.
package localreq

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// proxyHeaders reveal that a request has passed through a proxy.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// IsDirect reports whether a request comes from this machine, and shows no sign that a proxy relays it from another.
func IsDirect(r *http.Request) bool {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	host := strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), ".")
	to, _ := netip.ParseAddr(host)
	return from.Addr().IsLoopback() && (strings.EqualFold(host, "localhost") || to.IsLoopback()) &&
		!slices.ContainsFunc(proxyHeaders, func(name string) bool { return len(r.Header[name]) > 0 })
}
