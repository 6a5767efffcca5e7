// Package kubeapi is a minimal client for the Kubernetes API server. It uses client-go for configuration and
// credentials, but avoids the typed clients, which link the types of every API into the program and register them
// at startup.
package kubeapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"

	"github.com/lockctl/lockctl/internal/connect/authgrace"
	"github.com/lockctl/lockctl/internal/connect/reach"
)

// A Client sends requests to one API server over its own connections. It is safe for concurrent use.
type Client struct {
	server    *url.URL
	http      *http.Client
	conns     *connrotation.Dialer
	plugin    string // see pluginName
	tokenFile string // "" if there is none
	auth      authgrace.Tracker
	throttle  throttle
	ownProxy  bool // the configuration overrides the proxy variables in the environment

	// silentSince is when the first request after the last response or disconnect was sent, or nil.
	silentSince atomic.Pointer[time.Time]
}

// New returns a client without contacting the server. Errors match recipes.ErrInvalid.
func New(config *rest.Config) (*Client, error) {
	cfg := *config
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{Timeout: 30 * time.Second}).DialContext
	}
	if cfg.UserAgent == "" {
		cfg.UserAgent = "lockctl"
	}
	conns := connrotation.NewDialer(cfg.Dial)
	cfg.Dial, cfg.Timeout = conns.DialContext, 0 // a timeout would terminate watches
	server, _, err := rest.DefaultServerUrlFor(&cfg)
	if err != nil {
		return nil, configError(err)
	}
	if err := checkAuthProvider(&cfg); err != nil {
		return nil, err
	}
	client, err := rest.HTTPClientFor(&cfg)
	if err != nil {
		return nil, configError(err)
	}
	return &Client{
		server: server, http: client, conns: conns, plugin: pluginName(&cfg), tokenFile: cfg.BearerTokenFile,
		throttle: throttle{pauses: map[string]pause{}}, ownProxy: cfg.Proxy != nil || cfg.Transport != nil,
	}, nil
}

// Connect calls first, which must send the client's first requests, with a timeout (5 s if it is 0). Errors match
// recipes.ErrInvalid, ErrDenied or ErrUnavailable.
func (c *Client) Connect(ctx context.Context, timeout time.Duration, first func(context.Context) error) error {
	service := reach.Service{Protocol: reach.Kubernetes, Servers: []string{c.server.Host}, CallerSupplied: true}
	if !c.ownProxy {
		service.Endpoint = c.server
	}
	return service.Connect(ctx, timeout, func(ctx context.Context) error {
		err := first(ctx)
		if errors.Is(err, errNoCredentials) { // the user is not logged in; later failures of the plugin are temporary
			return reach.Denied(err, err.Error())
		}
		return err
	})
}

// Disconnect closes all connections. Later requests open new ones.
func (c *Client) Disconnect() {
	c.silentSince.Store(nil)
	c.conns.CloseAll()
}

// DisconnectIfSilent calls Disconnect if requests were sent at least d ago, and none has had a response since then.
func (c *Client) DisconnectIfSilent(d time.Duration) {
	if since := c.silentSince.Load(); since != nil && time.Since(*since) >= d && c.silentSince.CompareAndSwap(since, nil) {
		c.Disconnect()
	}
}

// Do sends in as JSON and decodes the response into out. Either may be nil. The path may include a query, and PATCH
// sends a merge patch. If the server rejects the request, the error matches ErrNotFound, ErrConflict, driver.ErrDenied
// or recipes.ErrInvalid. After any other error, the request may have taken effect.
//
// Do honors Retry-After, and retries a throttled request for as long as ctx allows. A 401 is temporary if the server
// has accepted the credentials before; see package authgrace.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	body, err := c.Stream(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err != nil || out == nil {
		return err
	}
	if json.Unmarshal(data, out) != nil {
		return errors.New("the response is not from a Kubernetes API server")
	}
	return nil
}

// Stream is like Do, but returns the response body, which the caller must close.
func (c *Client) Stream(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	body, err := c.paced(ctx, method, path, in)
	// A denial permanently aborts a wait, so confirm it with a retry. A starting server forbids everything until it
	// has loaded its Roles, and client-go refreshes credentials only after the server has rejected the old ones.
	if errors.Is(err, errForbidden) {
		ready, readyErr := c.paced(ctx, http.MethodGet, "/readyz", nil)
		if readyErr != nil {
			return nil, reach.StoreError(errForbidden, "the API server is not ready: "+err.Error())
		}
		_ = ready.Close() // only the status matters
	}
	if errors.Is(err, errForbidden) || errors.Is(err, errUnauthorized) {
		body, err = c.paced(ctx, method, path, in)
	}
	switch {
	case errors.Is(err, errUnauthorized): // also the server's response if it cannot reach its authenticator
		err = c.auth.Reject(err,
			"the API server no longer accepts the credentials (401 Unauthorized): its authenticator is unavailable, or they have expired",
			"the credentials are invalid or have expired")
	case err == nil, errors.Is(err, ErrNotFound), errors.Is(err, ErrConflict), errors.Is(err, errForbidden):
		c.auth.Accept()
	}
	return body, err
}

// paced sends a request when the server's throttling allows, and retries it if the server throttles it.
func (c *Client) paced(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	verb := verbOf(method, path)
	for retries := 0; ; retries++ {
		if err := c.throttle.wait(ctx, verb); err != nil {
			return nil, err
		}
		body, err := c.attempt(ctx, method, path, in)
		var busy *busyError
		if !errors.As(err, &busy) {
			return body, err
		}
		c.throttle.begin(verb, busy.pause, busy)
		// The caller must know if a write may have been applied, to interpret the result of a retry.
		repeatable := busy.unapplied || method == http.MethodGet
		if due, urgent := dueOf(ctx); !repeatable || retries == maxRetries || urgent && time.Until(due) < 2*busy.pause {
			return nil, err
		}
	}
}

func (c *Client) attempt(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(data)
	}
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.server.String(), "/")+path, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/json")
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	c.setToken(request)
	send := c.send
	if c.plugin != "" {
		send = c.sendWithPlugin
	}
	now := time.Now()
	c.silentSince.CompareAndSwap(nil, &now)
	response, err := send(request)
	if err != nil {
		return nil, err
	}
	c.silentSince.Store(nil)
	if response.StatusCode < http.StatusMultipleChoices {
		return response.Body, nil
	}
	defer response.Body.Close()
	return nil, responseError(response)
}

func (c *Client) send(request *http.Request) (*http.Response, error) {
	response, err := c.http.Do(request)
	if err != nil {
		// Omit the URL, and the paragraphs of advice that client-go appends to credential errors.
		text, _, _ := strings.Cut(errors.Unwrap(err).Error(), "\n")
		return nil, &reach.Error{Text: printable(text), Kind: errNoResponse, Cause: err}
	}
	return response, nil
}
