// Package kubeapi sends requests to the API server of Kubernetes. It takes configuration and
// credentials from client-go, and leaves out its typed clients: they bring the types of all APIs
// into a program, and register them at each start.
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
	// ErrNotFound says that there is no such object.
	ErrNotFound = errors.New("not found")
	// ErrConflict says that an object exists already, or has changed since it was read.
	ErrConflict = errors.New("conflict")

	errForbidden  = errors.New("forbidden")
	errUnanswered = errors.New("no response")
)

const longestStatus = 64 << 10 // bytes that are read of a refusal

// A Client has connections of its own to one API server. All methods may be called at the same time.
type Client struct {
	server *url.URL
	http   *http.Client
	conns  *connrotation.Dialer
	plugin bool // credentials come from a program
}

// New makes a client, and sends nothing. It returns ErrInvalid.
func New(config *rest.Config) (*Client, error) {
	own := *config
	if own.Dial == nil {
		own.Dial = (&net.Dialer{Timeout: 30 * time.Second}).DialContext
	}
	if own.UserAgent == "" {
		own.UserAgent = "lockctl"
	}
	conns := connrotation.NewDialer(own.Dial)
	own.Dial, own.Timeout = conns.DialContext, 0 // which would end watches
	server, _, err := rest.DefaultServerUrlFor(&own)
	if err != nil {
		return nil, unusable(err)
	}
	client, err := rest.HTTPClientFor(&own)
	if err != nil {
		return nil, unusable(err)
	}
	return &Client{server: server, http: client, conns: conns, plugin: own.ExecProvider != nil}, nil
}

// Service is the API server, for messages.
func (c *Client) Service() reach.Service {
	return reach.Service{Protocol: reach.Kubernetes, Servers: []string{c.server.Host}, Given: true}
}

// Disconnect closes all connections. Later requests make new ones.
func (c *Client) Disconnect() { c.conns.CloseAll() }

// Do sends in as JSON, and reads the reply into out. Either may be nil. The path may have a query.
// PATCH is a merge patch. What the server refuses is ErrNotFound, ErrConflict, driver.ErrDenied or
// recipes.ErrInvalid; after any other error the request may have been carried out.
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

// Stream is Do for a reply that the caller reads, and closes.
func (c *Client) Stream(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	body, err := c.once(ctx, method, path, in)
	if !errors.Is(err, driver.ErrDenied) {
		return body, err
	}
	// A denial ends a wait for good, so it has to be sure. A server that starts forbids everything until
	// it has read its Roles, and client-go gets new credentials only after the old ones were refused.
	if errors.Is(err, errForbidden) {
		ready, notReady := c.once(ctx, http.MethodGet, "/readyz", nil)
		if notReady != nil {
			return nil, reach.Answered(errForbidden, "the API server is not ready: "+err.Error())
		}
		_ = ready.Close() // its status was the answer
	}
	return c.once(ctx, method, path, in)
}

func (c *Client) once(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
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
	if c.plugin {
		return c.sendAside(request)
	}
	return c.send(request)
}

func (c *Client) send(request *http.Request) (io.ReadCloser, error) {
	reply, err := c.http.Do(request)
	if err != nil {
		// Without the URL, and without the paragraphs of advice that follow an error about credentials.
		text, _, _ := strings.Cut(errors.Unwrap(err).Error(), "\n")
		return nil, &reach.Error{Text: text, Kind: errUnanswered, Cause: err}
	}
	if reply.StatusCode < http.StatusMultipleChoices {
		return reply.Body, nil
	}
	defer reply.Body.Close()
	return nil, refusal(reply)
}

// sendAside returns when the request's context ends, which client-go doesn't look at while it runs
// a program for credentials.
func (c *Client) sendAside(request *http.Request) (io.ReadCloser, error) {
	type outcome struct {
		body io.ReadCloser
		err  error
	}
	ctx, done := request.Context(), make(chan outcome, 1)
	go func() { // ends with the context, or that program
		body, err := c.send(request)
		done <- outcome{body, err}
	}()
	select {
	case o := <-done:
		return o.body, o.err
	case <-ctx.Done(): // which also ends a reply
		return nil, ctx.Err()
	}
}

// refusal is the error of a reply. Only the API server is believed: the 404 of a proxy does not mean
// that a lock is free.
func refusal(reply *http.Response) error {
	var status struct{ Kind, Message string }
	err := json.NewDecoder(io.LimitReader(reply.Body, longestStatus)).Decode(&status)
	cause := errors.New(reply.Status)
	switch {
	case reply.StatusCode == http.StatusUnauthorized:
		return reach.Denied(cause, "the credentials are invalid or have expired")
	case err != nil || status.Kind != "Status":
		return fmt.Errorf("%w (the response is not from a Kubernetes API server)", cause)
	}
	switch reply.StatusCode {
	case http.StatusForbidden:
		return reach.Denied(errForbidden, status.Message)
	case http.StatusNotFound:
		return &reach.Error{Text: status.Message, Kind: ErrNotFound, Cause: cause}
	case http.StatusConflict:
		return &reach.Error{Text: status.Message, Kind: ErrConflict, Cause: cause}
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return fmt.Errorf("%w: %s", recipes.ErrInvalid, status.Message)
	}
	return reach.Answered(cause, status.Message)
}
