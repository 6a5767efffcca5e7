// Package kubeapi is a minimal client for the Kubernetes API server. It uses client-go for configuration and
// credentials, but avoids the typed clients, which link the types of every API into the program and register them
// at startup.
package kubeapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"

	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the object already exists, or has changed since it was read.
	ErrConflict = errors.New("conflict")

	errForbidden  = errors.New("forbidden")
	errNoResponse = errors.New("no response")
)

const maxStatusSize = 64 << 10 // maximum number of bytes to read from an error response

// A Client sends requests to one API server over its own connections. It is safe for concurrent use.
type Client struct {
	server     *url.URL
	http       *http.Client
	conns      *connrotation.Dialer
	execPlugin bool // credentials come from an exec plugin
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
	client, err := rest.HTTPClientFor(&cfg)
	if err != nil {
		return nil, configError(err)
	}
	return &Client{server: server, http: client, conns: conns, execPlugin: cfg.ExecProvider != nil}, nil
}

// Service describes the API server for use in error messages.
func (c *Client) Service() reach.Service {
	return reach.Service{Protocol: reach.Kubernetes, Servers: []string{c.server.Host}, CallerSupplied: true}
}

// Disconnect closes all connections. Later requests open new ones.
func (c *Client) Disconnect() { c.conns.CloseAll() }

// Do sends in as JSON and decodes the response into out. Either may be nil. The path may include a query, and PATCH
// sends a merge patch. If the server rejects the request, the error matches ErrNotFound, ErrConflict, driver.ErrDenied
// or recipes.ErrInvalid. After any other error, the request may have taken effect.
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
	body, err := c.attempt(ctx, method, path, in)
	if !errors.Is(err, driver.ErrDenied) {
		return body, err
	}
	// A denial permanently aborts a wait, so confirm it with a retry. A starting server forbids everything until it
	// has loaded its Roles, and client-go refreshes credentials only after the server has rejected the old ones.
	if errors.Is(err, errForbidden) {
		ready, readyErr := c.attempt(ctx, http.MethodGet, "/readyz", nil)
		if readyErr != nil {
			return nil, reach.StoreError(errForbidden, "the API server is not ready: "+err.Error())
		}
		_ = ready.Close() // only the status matters
	}
	return c.attempt(ctx, method, path, in)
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
	if c.execPlugin {
		return c.sendAsync(request)
	}
	return c.send(request)
}

func (c *Client) send(request *http.Request) (io.ReadCloser, error) {
	response, err := c.http.Do(request)
	if err != nil {
		// Omit the URL, and the paragraphs of advice that client-go appends to credential errors.
		text, _, _ := strings.Cut(errors.Unwrap(err).Error(), "\n")
		return nil, &reach.Error{Text: text, Kind: errNoResponse, Cause: err}
	}
	if response.StatusCode < http.StatusMultipleChoices {
		return response.Body, nil
	}
	defer response.Body.Close()
	return nil, responseError(response)
}

// sendAsync is like send, but returns as soon as the request's context is canceled. client-go ignores the
// context while it runs an exec plugin.
func (c *Client) sendAsync(request *http.Request) (io.ReadCloser, error) {
	type outcome struct {
		body io.ReadCloser
		err  error
	}
	ctx, done := request.Context(), make(chan outcome, 1)
	go func() { // exits after cancellation, as soon as the plugin has finished
		body, err := c.send(request)
		done <- outcome{body, err}
	}()
	select {
	case o := <-done:
		return o.body, o.err
	case <-ctx.Done(): // cancellation also releases a late response
		return nil, ctx.Err()
	}
}

// responseError converts an unsuccessful response to an error. Except for a 401, it trusts the status code only if the
// body is a Kubernetes Status, because a 404 from a proxy does not mean that a lock is free.
func responseError(response *http.Response) error {
	var status struct{ Kind, Message string }
	err := json.NewDecoder(io.LimitReader(response.Body, maxStatusSize)).Decode(&status)
	cause := errors.New(response.Status)
	switch {
	case response.StatusCode == http.StatusUnauthorized:
		return reach.Denied(cause, "the credentials are invalid or have expired")
	case err != nil || status.Kind != "Status":
		return fmt.Errorf("%w (the response is not from a Kubernetes API server)", cause)
	}
	switch response.StatusCode {
	case http.StatusForbidden:
		return reach.Denied(errForbidden, status.Message)
	case http.StatusNotFound:
		return &reach.Error{Text: status.Message, Kind: ErrNotFound, Cause: cause}
	case http.StatusConflict:
		return &reach.Error{Text: status.Message, Kind: ErrConflict, Cause: cause}
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return fmt.Errorf("%w: %s", recipes.ErrInvalid, status.Message)
	}
	return reach.StoreError(cause, status.Message)
}
