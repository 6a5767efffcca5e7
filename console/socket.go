package console

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/stream"
	"github.com/lockctl/lockctl/console/internal/ui"
)

// socket connects a client to the update stream.
func (c *Console) socket(ec echo.Context) error {
	r, user, query := ec.Request(), principalOf(ec), ec.QueryParams()
	if !c.guard.allowsOrigin(r) {
		return c.guard.crossOrigin(r, "Cross-origin connections to the update stream are not allowed.")
	}
	if err := checkUpgrade(r); err != nil {
		return err
	}
	var revision uint64 // 0 requests a snapshot
	if query.Get("epoch") == user.pages.Model.Epoch {
		revision, _ = strconv.ParseUint(query.Get("revision"), 10, 64)
	}
	var client stream.Client
	selected, _ := user.pages.Model.Backend(query.Get("cluster")) // the backend menu of a page that shows a view
	switch name := query.Get("view"); {
	case ui.IsPanel(name):
		backend, err := parseBackendFilter(ec)
		if err != nil {
			return err
		}
		host := strings.Clone(query.Get("host"))
		client.Feed = stream.NewPanelFeed(user.pages, ui.Panel{Name: name, Backend: backend, Host: host[:min(len(host), live.MaxName)]})
	case name == "rows":
		client.Feed = stream.NewWindowFeed(user.pages, stream.ParseQuery(query))
	case name == "object":
		v, err := parseObjectView(ec)
		if err != nil {
			return err
		}
		v.Items, err = parseItemQuery(ec, v)
		if err != nil {
			return err
		}
		v.Selected = selected.Name
		v.Viewer = c.newViewer(ec, v)
		client.Feed, client.LargeUpdate = stream.NewViewFeed(user.pages, v, revision), v.ShowAll
	default:
		client.Feed = stream.NewViewFeed(user.pages, ui.View{Problems: name == "problems", Selected: selected.Name}, revision)
	}
	if user.policy != nil {
		client.Allowed = user.hasSameScope
	}
	if c.stream.Serve(ec.Response(), r, client) != nil {
		return echo.NewHTTPError(http.StatusServiceUnavailable, "The console has reached its limit of live connections or is shutting down.")
	}
	return nil
}

// isHandshake reports whether a request was sent as a WebSocket handshake. Proxies drop Upgrade and Connection, which
// are hop-by-hop headers, but they forward the key.
func isHandshake(r *http.Request) bool { return r.Header.Get("Sec-WebSocket-Key") != "" }

// checkUpgrade returns an error if a request lacks a header that the upgrade to a WebSocket requires.
func checkUpgrade(r *http.Request) error {
	if !isHandshake(r) {
		return echo.NewHTTPError(http.StatusBadRequest, "This endpoint accepts only WebSocket connections.")
	}
	var missing []string
	if !hasToken(r.Header, "Upgrade", "websocket") {
		missing = append(missing, "“Upgrade: websocket”")
	}
	if !hasToken(r.Header, "Connection", "upgrade") {
		missing = append(missing, "“Connection: upgrade”")
	}
	if len(missing) == 0 {
		return nil
	}
	return &refusal{cause: causeNoUpgrade, code: http.StatusBadRequest, message: fmt.Sprintf(
		"A proxy removed %s from the WebSocket handshake. Configure the proxy to forward WebSockets. In nginx: "+
			"proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;",
		strings.Join(missing, " and "))}
}

// hasToken reports whether a header's comma-separated values include token, ignoring case.
func hasToken(h http.Header, name, token string) bool {
	for value := range strings.SplitSeq(strings.Join(h.Values(name), ","), ",") {
		if strings.EqualFold(strings.TrimSpace(value), token) {
			return true
		}
	}
	return false
}

// blockedAfter is the number of unexplained failures in a row after which a page's WebSocket counts as blocked. A
// restart of the console or of a proxy can cause fewer.
const blockedAfter = 3

// diagnose tells a page why its WebSocket failed to connect, because browsers hide the response to a handshake. The
// status is 200 even if there is a reason, so that a proxy does not replace the response with its own error page.
func (c *Console) diagnose(ec echo.Context) error {
	var result struct {
		Reason  string `json:"reason,omitempty"`
		Refused bool   `json:"refused,omitempty"` // by the console
	}
	result.Reason, result.Refused = c.handshakes.reason(ec.QueryParam("attempt"))
	if failures, _ := strconv.Atoi(ec.QueryParam("failures")); !result.Refused && failures >= blockedAfter {
		result.Reason = fmt.Sprintf("Ordinary requests reach the console, but a proxy or firewall blocks its WebSocket. "+
			"Configure the proxy to forward WebSocket connections to %s, and check its log.", c.opts.BasePath+ui.SocketPath)
		c.refusals.add(ec.Request(), &refusal{cause: causeBlocked, message: result.Reason})
	}
	return ec.JSON(http.StatusOK, result)
}

// maxAttemptLength is the maximum length of the random ID that a page gives each handshake, in bytes.
const maxAttemptLength = 64

// refusedHandshakes holds the reasons for the most recently refused handshakes, until their pages ask for them. The zero
// value is ready to use, and is safe for concurrent use.
type refusedHandshakes struct {
	mu   sync.Mutex
	ring [256]struct{ attempt, reason string }
	next int
}

func (h *refusedHandshakes) add(attempt, reason string) {
	if attempt == "" || len(attempt) > maxAttemptLength {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring[h.next].attempt, h.ring[h.next].reason = strings.Clone(attempt), reason // attempt is part of a long URL
	h.next = (h.next + 1) % len(h.ring)
}

func (h *refusedHandshakes) reason(attempt string) (string, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, entry := range h.ring {
		if attempt != "" && entry.attempt == attempt {
			return entry.reason, true
		}
	}
	return "", false
}
