// Package reach connects to stores and diagnoses connection failures: nothing is listening, the server does not
// respond, or it speaks a different protocol.
package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/envproxy"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// defaultTimeout is the default of recipes.ClientOptions.ConnectTimeout.
const defaultTimeout = 5 * time.Second

// probeInterval is how long Connect waits before it probes the servers, and between rounds of probes. It is
// therefore also the grace period for a server that is still starting.
const probeInterval = time.Second

// A Service describes the servers of a backend.
type Service struct {
	Protocol Protocol
	Servers  []string // host:port each, or the path of a Unix socket; empty if unknown
	TLS      bool     // connections start with a TLS handshake
	TLSParam string   // the URL parameter that enables TLS, such as "tls=true"; "" if not applicable
	// Endpoint is the URL of a store whose HTTP client honors the proxy variables in the environment; otherwise nil.
	Endpoint *url.URL

	// DownTimeout, if positive, replaces a longer timeout if probes find a problem with every server. It suits a timeout
	// that allows for a failover, during which some servers still answer probes.
	DownTimeout time.Duration

	// Full, if not nil, reports whether an error means that the server has no free connection slot. Connect then retries
	// until its timeout, because a burst of short-lived clients soon frees some.
	Full func(error) bool

	FailFast       bool // abort early if none of the servers is listening
	CallerSupplied bool // the caller supplied the connection and its settings are unknown, so don't probe
}

// Connect calls connect and diagnoses any failure. The context passed to connect is canceled after timeout (5 s by
// default), or as soon as probes show that connecting cannot succeed. An error that matches recipes.ErrInvalid is
// returned unchanged. Any other error is an *Error whose Kind is recipes.ErrDenied, ErrClosed or ErrUnavailable.
func (s Service) Connect(ctx context.Context, timeout time.Duration, connect func(context.Context) error) error {
	if timeout <= 0 {
		timeout = defaultTimeout
	}
	connectCtx, abort := context.WithTimeout(ctx, timeout)
	defer abort()
	probeCtx, stopProbing := context.WithCancel(ctx)
	defer stopProbing()
	connectDone, diagnosed := make(chan struct{}), make(chan diagnoses, 1)
	go func() { diagnosed <- s.monitor(probeCtx, connectDone, abort) }() // exits soon after connectDone is closed
	err := s.connectWhenFree(connectCtx, connect)
	if err == nil || isDefinitive(err) {
		stopProbing()
	}
	close(connectDone)
	results := <-diagnosed
	switch {
	case ctx.Err() != nil:
		timeout = 0
	case errors.Is(err, context.Canceled): // monitor aborted the attempt
		err = context.DeadlineExceeded
	}
	return s.connectError(err, results, timeout)
}

// connectWhenFree calls connect until the server has a free connection slot, or ctx is done.
func (s Service) connectWhenFree(ctx context.Context, connect func(context.Context) error) error {
	err := connect(ctx)
	for backoff := (retry.Backoff{}); s.Full != nil && s.Full(err) && retry.Sleep(ctx, backoff.Next()) == nil; {
		if next := connect(ctx); next == nil || ctx.Err() == nil { // an interrupted attempt would hide the cause
			err = next
		}
	}
	return err
}

// monitor probes the servers periodically during a connection attempt, and once more after the attempt has failed.
// It calls abort if the problems that it finds make further waiting pointless.
func (s Service) monitor(ctx context.Context, connectDone <-chan struct{}, abort func()) (results diagnoses) {
	if s.CallerSupplied || s.proxyHint() != "" { // probes would bypass the proxy
		return nil
	}
	var downTimeout <-chan time.Time
	if s.DownTimeout > 0 {
		downTimeout = time.After(s.DownTimeout)
	}
	for done, late := false, false; !done && !s.shouldAbort(results, late); {
		select {
		case <-ctx.Done():
			return results
		case <-connectDone:
			done = true
		case <-downTimeout:
			late = true
			continue
		case <-time.After(probeInterval):
		}
		if ctx.Err() != nil { // several cases may have been ready
			return results
		}
		if results.anyProbed() { // don't probe a server twice
			continue
		}
		latest := s.diagnose(ctx)
		if ctx.Err() != nil { // the probes were interrupted, so their results are unreliable
			return results
		}
		results = latest
	}
	abort()
	return results
}

// proxyHint describes the proxy that the environment makes the driver connect through, or returns "".
func (s Service) proxyHint() string {
	if s.Protocol != Etcd || s.CallerSupplied {
		return envproxy.Hint(s.Endpoint)
	}
	for _, server := range s.Servers {
		// gRPC uses HTTPS_PROXY even without TLS.
		if hint := envproxy.Hint(&url.URL{Scheme: "https", Host: server}); hint != "" && !isSocket(server) {
			return hint
		}
	}
	return ""
}

// shouldAbort reports whether every server is of the wrong type or, with FailFast, is not listening. Once DownTimeout
// has passed (late), any problem counts.
func (s Service) shouldAbort(results diagnoses, late bool) bool {
	if late && results.allFailed() {
		return true
	}
	for _, d := range results {
		if !d.mismatch && (!d.notListening || !s.FailFast) {
			return false
		}
	}
	return len(results) > 0
}

// isDefinitive reports whether err came from the store or is the caller's mistake, and so needs no diagnosis.
func isDefinitive(err error) bool {
	return errors.Is(err, errResponded) || errors.Is(err, driver.ErrDenied) || errors.Is(err, recipes.ErrInvalid) || errors.Is(err, driver.ErrClosed)
}

// WrapError wraps an error from the store as Connect would, without probing.
func (s Service) WrapError(err error) error { return s.connectError(err, nil, defaultTimeout) }

// connectError builds the error that Connect returns. timeout is 0 if the caller's context was canceled first.
func (s Service) connectError(err error, results diagnoses, timeout time.Duration) error {
	kind := recipes.ErrUnavailable
	switch {
	case err == nil, errors.Is(err, recipes.ErrInvalid):
		return err
	case errors.Is(err, driver.ErrDenied):
		kind = recipes.ErrDenied
	case errors.Is(err, driver.ErrClosed):
		kind = recipes.ErrClosed
	}
	text := s.explain(err, errorText(err, kind, timeout), results)
	if s.refusedCertificate(err, results) {
		text += ": the server requests a client certificate; set cert=FILE and key=FILE in the URL to one that the server trusts"
	}
	if hint := s.proxyHint(); hint != "" && !isDefinitive(err) && timeout > 0 {
		text = grpcProxyReply().ReplaceAllString(text, "the proxy replied $1") + "; " + hint
	}
	return &Error{Text: text, Kind: kind, Cause: err}
}

// ServerErrors is an error whose message lists why each of several servers is unusable, starting with an address.
type ServerErrors interface {
	error
	// Servers returns the addresses that the message covers.
	Servers() []string
}

// explain combines the results of the probes with the driver's error, whose message is text.
func (s Service) explain(err error, text string, results diagnoses) string {
	// A server that has sent its certificate does respond, even if it is too slow for the probe.
	var unverified *tls.CertificateVerificationError
	if errors.As(err, &unverified) {
		results = slices.DeleteFunc(slices.Clone(results), func(d diagnosis) bool { return d.silent && d.probed })
	} else if results.allFailed() {
		return results.summary()
	}
	var listed ServerErrors
	if errors.As(err, &listed) && text == listed.Error() {
		results = slices.DeleteFunc(slices.Clone(results), func(d diagnosis) bool {
			return d.silent && slices.Contains(listed.Servers(), d.server)
		})
		text = string(s.Protocol) + " at " + text
	} else {
		text = s.describe() + ": " + text
	}
	return strings.TrimPrefix(results.summary()+"; "+text, "; ")
}

// refusedCertificate reports whether a server that requests a client certificate has dropped the connection without a
// TLS alert. In TLS 1.3, the server rejects the certificate after the client has finished the handshake, so the client's
// first write can fail before it reads the alert.
func (s Service) refusedCertificate(err error, results diagnoses) bool {
	if alert := (*net.OpError)(nil); errors.As(err, &alert) && alert.Op == "remote error" { // the driver explains alerts
		return false
	}
	dropped := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
	// The URLs of the stores that use HTTP have no cert parameter.
	return dropped && s.TLS && s.Endpoint == nil &&
		slices.ContainsFunc(results, func(d diagnosis) bool { return d.wantsCert })
}

// grpcProxyReply matches gRPC's error for a rejected CONNECT request, which quotes the proxy's whole response.
var grpcProxyReply = lazyregexp.New(`(?:Error while dialing: )?failed to do connect handshake, response: "HTTP/\S+ ([\w ]{3,60}).*`)

// describe returns the store's name and addresses for an error message.
func (s Service) describe() string {
	if len(s.Servers) == 0 {
		return string(s.Protocol)
	}
	return string(s.Protocol) + " at " + strings.Join(s.Servers, ",")
}

// errorText returns err's message, reworded if it is a denial or a timeout.
func errorText(err error, kind error, timeout time.Duration) string {
	text := err.Error()
	switch before, timedOut := strings.CutSuffix(text, context.DeadlineExceeded.Error()); {
	case errors.Is(kind, recipes.ErrDenied):
		return fmt.Sprintf("%v: %s", kind, text)
	case timedOut && timeout > 0:
		return before + fmt.Sprintf("no response within %v", timeout)
	}
	return text
}

// An Error wraps a sentinel error, Kind, and an underlying Cause. Its message is only Text.
type Error struct {
	Text        string
	Kind, Cause error
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

// Unwrap returns the kind and the cause, so that errors.Is matches both.
func (e *Error) Unwrap() []error { return []error{e.Kind, e.Cause} }

var errResponded = errors.New("the backend responded")

// StoreError wraps an error that the store itself returned, such as "too many clients". Connect does not probe the
// servers after such an error.
func StoreError(err error, text string) error {
	return &Error{Text: text, Kind: errResponded, Cause: err}
}

// Denied wraps an authentication or authorization error from the store. text is the store's message.
func Denied(err error, text string) error {
	return &Error{Text: text, Kind: driver.ErrDenied, Cause: err}
}
