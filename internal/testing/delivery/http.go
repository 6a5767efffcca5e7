package delivery

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// An HTTPAPI names a request and reports whether it is a write.
type HTTPAPI func(r *http.Request) (name string, write bool)

// DynamoDB is the HTTPAPI of DynamoDB.
func DynamoDB(r *http.Request) (name string, write bool) {
	_, name, _ = strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	return name, name == "UpdateItem" || name == "PutItem" || name == "DeleteItem"
}

// REST is the HTTPAPI of servers such as Kubernetes, where the method determines the effect.
func REST(r *http.Request) (name string, write bool) { return r.Method, r.Method != http.MethodGet }

// HTTPProxy starts a plain HTTP proxy that passes each request through the gate, and returns its address.
// The client's own retries are therefore separate requests. The proxy reaches the server through the
// transport, and stops when the test ends.
func HTTPProxy(t testing.TB, gate *Gate, api HTTPAPI, server string, transport http.RoundTripper) string {
	t.Helper()
	target, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport:     &gatedTransport{t, gate, api, transport},
		FlushInterval: -1, // for watches
		ErrorHandler:  func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(func() {
		proxy.CloseClientConnections()
		proxy.Close()
	})
	return proxy.Listener.Addr().String()
}

type gatedTransport struct {
	t    testing.TB
	gate *Gate
	api  HTTPAPI
	next http.RoundTripper
}

func (g *gatedTransport) RoundTrip(r *http.Request) (reply *http.Response, err error) {
	var body []byte
	if r.Body != nil {
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
	}
	original := r.Clone(context.Background())
	send := func(ctx context.Context) (*http.Response, error) {
		request := original.Clone(ctx)
		if len(body) > 0 {
			request.Body = io.NopCloser(bytes.NewReader(body))
		}
		return g.next.RoundTrip(request)
	}
	discard := func() {
		ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
		defer cancel()
		reply, err := send(ctx)
		if err != nil {
			g.t.Errorf("deliver %s %s: %v", original.Method, original.URL.Path, err)
			return
		}
		_ = reply.Body.Close() // the status shows that the server has processed the request
	}
	name, write := g.api(r)
	if cut := g.gate.Pass(r.Context(), Request{Name: name, Write: write, Replay: discard, Send: func(f Fault) {
		if f == ReplyLost {
			discard()
		} else {
			reply, err = send(r.Context()) //nolint:bodyclose // returned to the caller
		}
	}}); cut != nil {
		return nil, cut
	}
	return reply, err
}
