package console

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/metrics"
	"github.com/lockctl/lockctl/console/internal/stream"
	"github.com/lockctl/lockctl/console/internal/ui"
)

const (
	apiPath     = "/api/"
	healthPath  = "/healthz"
	readyPath   = "/readyz"
	metricsPath = "/metrics"
)

// errorHeader marks the console's own error responses, so that console.js can distinguish them from a proxy's.
const errorHeader = "Lockctl-Error"

// ServeHTTP implements [http.Handler]. It aborts a response if the client reads nothing for a minute, and times out a
// request whose body does not arrive.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	dw := newDeadlineWriter(w, c.stallTimeout)
	if r.ContentLength != 0 { // net/http reads the body before it responds, even if the handler ignores it
		_ = dw.control.SetReadDeadline(time.Now().Add(c.bodyTimeout))
	}
	if c.lockAPI.Serves(r) { // it needs none of the middleware for pages, such as nonces and compression
		c.lockAPI.ServeHTTP(dw, r)
		return
	}
	c.router.ServeHTTP(dw, r)
}

// A route is a page or another resource of a section, for GET and HEAD requests.
type route struct {
	path    string
	params  paramSpec
	handler echo.HandlerFunc
}

func (c *Console) routes() *echo.Echo {
	e := echo.New()
	e.HTTPErrorHandler = c.handleError
	g := e.Group(c.opts.BasePath)
	e.Use(c.secure, c.authenticate, middleware.GzipWithConfig(middleware.GzipConfig{
		Skipper:   func(ec echo.Context) bool { return ec.IsWebSocket() || ec.Path() == c.opts.BasePath+metricsPath },
		MinLength: stream.MinCompressed,
	}))
	if c.opts.BasePath != "" {
		e.GET(c.opts.BasePath, func(ec echo.Context) error { return ec.Redirect(http.StatusMovedPermanently, c.site().Home()) })
	}
	for path, handler := range map[string]echo.HandlerFunc{
		"/object":              c.objectPage,
		"/lock":                c.objectPage,
		"/history":             c.inUTC(c.historyPage),
		"/item":                c.itemPage,
		"/acknowledge":         c.acknowledgePage,
		apiPath + "locks":      c.apiLocks,
		apiPath + "objects":    c.apiObjects,
		apiPath + "problems":   requireVisiblePrefix(c.apiProblems),
		apiPath + "history":    c.apiHistory,
		apiPath + "stats":      c.apiStats,
		ui.DiagnosePath:        c.diagnose,
		healthPath:             c.health,
		readyPath:              c.ready,
		metricsPath:            requireSeeAll(c.metrics()),
		ui.AssetPath + ":name": c.asset,
	} {
		g.Match([]string{http.MethodGet, http.MethodHead}, path, checkQuery(queryParams[path], handler))
	}
	for _, r := range slices.Concat(c.overviewRoutes(), c.lockRoutes(), c.jobRoutes(), c.queueRoutes(), c.timelineRoutes(), c.contentionRoutes(), c.auditRoutes()) {
		g.Match([]string{http.MethodGet, http.MethodHead}, r.path, checkQuery(r.params, r.handler))
	}
	g.GET(ui.SocketPath, c.socket)
	g.GET(ui.ActionPath, c.actionPage)
	g.POST(ui.ActionPath, c.sameOrigin(c.submitAction))
	g.POST(apiPath+"act", c.sameOrigin(c.apiAction))
	g.POST("/acknowledge", c.sameOrigin(c.submitAcknowledgement))
	return e
}

func (c *Console) metrics() echo.HandlerFunc {
	return echo.WrapHandler(metrics.Handler(metrics.Config{
		Model: c.model, Counters: c.counters, Alerts: c.alerts, Rules: c.opts.Rules, Version: c.opts.Version,
		Extra: c.opts.Metrics, Writers: c.writers, Viewers: func() int {
			n, _ := c.stream.Clients()
			return n
		},
	}))
}

// handleError responds with an error page, or with a line of text on the routes that programs use.
func (c *Console) handleError(err error, ec echo.Context) {
	if ec.Response().Committed {
		return
	}
	r := ec.Request()
	code, message := c.describeError(err, r)
	var refused *refusal
	if user := principalOf(ec); !errors.As(err, &refused) && code == http.StatusForbidden && user.name != "" {
		message += " " + user.identity()
	}
	if ec.Path() == c.opts.BasePath+ui.SocketPath && isHandshake(r) {
		c.handshakes.add(ec.QueryParam("attempt"), message)
		if refused == nil {
			refused = &refusal{cause: cause(http.StatusText(code)), message: message}
		}
	}
	if refused != nil {
		c.refusals.add(r, refused)
	}
	if code == http.StatusUnauthorized {
		ec.Response().Header().Set(echo.HeaderWWWAuthenticate, "Bearer")
	}
	ec.Response().Header().Set(errorHeader, "true")
	path, ok := strings.CutPrefix(r.URL.Path, c.opts.BasePath)
	if ok && path == apiPath+"act" && code == http.StatusForbidden {
		_ = ec.JSON(code, action.Error{Code: action.Denied, Message: message})
		return
	}
	// An API client with the wrong path prefix also needs text.
	if strings.Contains(r.URL.Path, apiPath) && code == http.StatusNotFound ||
		ok && (strings.HasPrefix(path, apiPath) || path == ui.SocketPath || path == ui.DiagnosePath) {
		_ = ec.String(code, message+"\n")
		return
	}
	_ = writePage(ec, code, c.renderer(ec).Error(strconv.Itoa(code)+" "+http.StatusText(code), message)) // fails if the client has left
}

// describeError returns the status and the message of the response for a handler's error.
func (c *Console) describeError(err error, r *http.Request) (code int, message string) {
	var known *echo.HTTPError
	if !errors.As(err, &known) {
		return http.StatusInternalServerError, "An internal error occurred."
	}
	code, message = known.Code, http.StatusText(known.Code)
	switch custom, ok := known.Message.(string); {
	case ok && custom != message:
		return code, custom
	case code != http.StatusNotFound:
		return code, message
	case !strings.HasPrefix(r.URL.Path, c.opts.BasePath+"/") && c.opts.BasePath != "":
		return code, "Page not found. The console's paths start with " + c.opts.BasePath + "/, and a proxy must not strip that prefix."
	case strings.Index(strings.TrimPrefix(r.URL.Path, c.opts.BasePath), apiPath) > 0:
		return code, "Page not found. The console's API is at " + c.opts.BasePath + apiPath + "; correct the path in the URL, or the console's --base-path."
	}
	return code, "Page not found."
}
