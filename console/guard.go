package console

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// A hostGuard protects against DNS rebinding. A malicious site can point its own name at the console's address,
// which lets its pages read the responses, but it cannot change the Host header. The guard therefore rejects host
// names that are not on the allowlist. An IP address cannot be rebound, so all are accepted, including that of a
// machine that forwards a port to the console.
type hostGuard struct {
	hosts   map[string]bool // "name" for any port, or "name:port"
	proxies []netip.Prefix  // trusted to report the user and the original host
}

func newHostGuard(allowed []string, proxies []netip.Prefix) (hostGuard, error) {
	g := hostGuard{hosts: map[string]bool{}, proxies: proxies}
	for _, entry := range allowed {
		name, port := splitHost(entry)
		_, err := strconv.ParseUint(cmp.Or(port, "0"), 10, 16)
		if name == "" || strings.ContainsAny(name, "/*@?#, ") || err != nil {
			return g, &recipes.InvalidError{
				Field:   "Options.AllowedHosts",
				Problem: fmt.Sprintf("contains %q, which is not a host or host:port", entry),
			}
		}
		if port != "" {
			name = net.JoinHostPort(name, port)
		}
		g.hosts[name] = true
	}
	return g, nil
}

// splitHost splits a host with an optional port. It lowercases the name and removes brackets and a trailing dot.
func splitHost(hostport string) (name, port string) {
	name = hostport
	if host, p, err := net.SplitHostPort(hostport); err == nil {
		name, port = host, p
	}
	name = strings.TrimSuffix(strings.TrimPrefix(name, "["), "]")
	return strings.TrimSuffix(strings.ToLower(name), "."), port
}

// inAllowlist reports whether the host is in Options.AllowedHosts.
func (g hostGuard) inAllowlist(hostport string) bool {
	name, port := splitHost(hostport)
	return g.hosts[name] || port != "" && g.hosts[net.JoinHostPort(name, port)]
}

// allowsHost reports whether the console accepts requests with the given Host header.
func (g hostGuard) allowsHost(hostport string) bool {
	name, _ := splitHost(hostport)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || g.inAllowlist(hostport)
}

// remoteAddr returns the IP address that a request came from. It is invalid if the connection is not TCP.
func remoteAddr(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	return from.Addr().Unmap().WithZone("")
}

// describeRemote returns the origin of a request's connection for a message.
func describeRemote(r *http.Request) string {
	if addr := remoteAddr(r); addr.IsValid() {
		return addr.String()
	}
	return "an unknown address"
}

// fromTrustedProxy reports whether a request comes from a trusted proxy.
func (g hostGuard) fromTrustedProxy(r *http.Request) bool {
	return len(g.proxies) > 0 && g.trusts(remoteAddr(r))
}

func (g hostGuard) trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(g.proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// originalAddress returns the IP address of a request's sender, as far as trusted proxies report it, or "" if it is unknown.
func (g hostGuard) originalAddress(r *http.Request) string {
	addr := remoteAddr(r)
	for _, hop := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		name, _ := splitHost(strings.TrimSpace(hop))
		previous, err := netip.ParseAddr(name)
		if err != nil || !g.trusts(addr) {
			break
		}
		addr = previous.Unmap()
	}
	if !addr.IsValid() {
		return ""
	}
	return addr.String()
}

// originalHost returns the host that the browser requested, which a trusted proxy may have rewritten.
func (g hostGuard) originalHost(r *http.Request) string {
	if g.fromTrustedProxy(r) {
		first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ",")
		return cmp.Or(strings.TrimSpace(first), r.Host)
	}
	return r.Host
}

// allowsOrigin reports whether a request may open a WebSocket. Its origin must have the same host and port as the
// request, or be on the allowlist. Clients other than browsers send no Origin, and are accepted.
func (g hostGuard) allowsOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || r.Header.Get("Sec-Fetch-Site") == "same-origin" { // browsers send this header over HTTPS
		return true
	}
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		return false
	}
	name, port := splitHost(g.originalHost(r))
	originName, originPort := splitHost(u.Host)
	defaultPort := map[string]string{"http": "80", "https": "443"}[u.Scheme] // browsers omit it, and proxies may add it
	return name == originName && cmp.Or(port, defaultPort) == cmp.Or(originPort, defaultPort) || g.inAllowlist(u.Host)
}

// crossOrigin returns the refusal of a cross-origin request. It explains how a misconfigured proxy can make a request
// from the console's own page look like one.
func (g hostGuard) crossOrigin(r *http.Request, summary string) *refusal {
	origin, host := r.Header.Get("Origin"), g.originalHost(r)
	_, originHost, _ := strings.Cut(origin, "://")
	name, _ := splitHost(host)
	originName, _ := splitHost(originHost)
	change := "rewrites the Host header"
	if name == originName {
		change = "drops or changes the port in the Host header"
	}
	remedy := fmt.Sprintf("If a proxy %s, configure it to preserve the header. In nginx: proxy_set_header Host $http_host;", change)
	switch {
	case host != r.Host:
		remedy = "That address is from the proxy's X-Forwarded-Host header, which must contain the host and port that the browser uses. " +
			"In nginx: proxy_set_header X-Forwarded-Host $http_host;"
	case r.Header.Get("X-Forwarded-Host") != "" && !g.fromTrustedProxy(r):
		remedy = fmt.Sprintf("The console ignored X-Forwarded-Host, because %s is not in --trust-proxy. %s", describeRemote(r), remedy)
	}
	return &refusal{cause: causeOrigin, code: http.StatusForbidden, message: fmt.Sprintf(
		"%s The page is at “%s”, but the request was addressed to “%s”. %s",
		summary, human.Escape(cmp.Or(origin, "another site"), 100), human.Escape(host, 100), remedy)}
}

// checkOrigin refuses a request that can change something if it comes from a page of another origin.
func (g hostGuard) checkOrigin(r *http.Request) *refusal {
	original := *r
	original.Host = g.originalHost(r)
	if new(http.CrossOriginProtection).Check(&original) != nil {
		return g.crossOrigin(r, "Cross-origin requests are not allowed.")
	}
	return nil
}

// checkHost refuses a request for a host that is not allowed.
func (g hostGuard) checkHost(r *http.Request) *refusal {
	if g.allowsHost(r.Host) || g.fromTrustedProxy(r) {
		return nil
	}
	return &refusal{cause: causeHost, code: http.StatusMisdirectedRequest, message: fmt.Sprintf(
		"The host name “%s” is not allowed. Allow it with lockctl console --allow-host, "+
			"or pass the address of your proxy to --trust-proxy.", human.Escape(r.Host, 100))}
}

// maxFormSize is the maximum size of a form, in bytes.
const maxFormSize = 1 << 20

// sameOrigin protects a handler that changes something against cross-site requests, and limits the size of its form.
// Clients other than browsers send no origin, and are accepted.
func (c *Console) sameOrigin(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		r := ec.Request()
		if refused := c.guard.checkOrigin(r); refused != nil {
			return refused
		}
		r.Body = http.MaxBytesReader(ec.Response(), r.Body, maxFormSize)
		return next(ec)
	}
}

const nonceKey = "nonce" // in the echo.Context

// secure sets the security headers of every response and rejects hosts that are not allowed.
func (c *Console) secure(next echo.HandlerFunc) echo.HandlerFunc {
	return func(ec echo.Context) error {
		nonce := rand.Text()
		ec.Set(nonceKey, nonce)
		h := ec.Response().Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy(nonce))
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if refused := c.guard.checkHost(ec.Request()); refused != nil && !c.allowsUnlistedHost(ec.Path(), ec.Request().Host) {
			return refused
		}
		return next(ec)
	}
}

// allowsUnlistedHost reports whether a path is served even though the host is not allowed.
func (c *Console) allowsUnlistedHost(path, host string) bool {
	switch strings.TrimPrefix(path, c.opts.BasePath) {
	case healthPath, readyPath: // load balancers send arbitrary host names, or none
		return true
	case metricsPath:
		return isPrivateName(host)
	}
	return false
}

// isPrivateName reports whether a host name cannot be registered in public DNS: it has no dot, like a container's name,
// or is in a domain for private networks. Prometheus uses such names to reach its targets.
func isPrivateName(hostport string) bool {
	name, _ := splitHost(hostport)
	last := name[strings.LastIndexByte(name, '.')+1:]
	return name != "" && (last == name || last == "svc" || last == "local" || last == "internal")
}

// contentSecurityPolicy returns the Content-Security-Policy header. It allows scripts and styles by nonce instead of by
// origin, to exclude the other files of a site in which the console is mounted.
func contentSecurityPolicy(nonce string) string {
	return "default-src 'none'; script-src 'nonce-" + nonce + "'; style-src 'nonce-" + nonce + "'; " +
		"img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; " +
		"require-trusted-types-for 'script'; trusted-types console"
}
