package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/envproxy"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/problems"
)

const (
	requestTimeout = 10 * time.Second
	maxBatch       = 100         // topics per request
	minBackoff     = time.Second // after the first failed request
	maxBackoff     = time.Minute // below alertTTL, so a recovered Alertmanager is updated before alerts expire

	// rewarnInterval is the minimum time between warnings about failures that differ only in their details.
	rewarnInterval = 10 * time.Minute
)

// A receiver delivers notifications to one webhook.
type receiver struct {
	position       int // in Options.Webhooks, starting at 1
	hook           problems.Webhook
	url            *reload.Password
	console        string
	warn           func(string)
	client         *http.Client
	queue          *queue
	resendInterval time.Duration // tests change it

	delivered, failed atomic.Uint64

	// After newReceiver, only run uses the remaining fields.
	keyring     keyring
	backoff     retry.Backoff
	lastFailure error     // the failure last passed to warn; nil after a success
	warnedAt    time.Time // when lastFailure was passed to warn
	dropped     uint64    // the dropped notifications that have been reported
}

func newReceiver(position int, w problems.Webhook, o Options) (*receiver, error) {
	r := &receiver{
		position: position, hook: w, console: o.Console, warn: o.Warn, resendInterval: resendInterval,
		backoff: retry.Backoff{Initial: minBackoff, Max: maxBackoff},
		client: &http.Client{
			Timeout: requestTimeout,
			// Requests are rare, so a firewall or proxy may drop an idle connection before the next one.
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
			// Never send notifications to a URL that the operator did not configure.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
	if r.warn == nil {
		r.warn = func(string) {}
	}
	var err error
	r.url, err = reload.NewPassword(w.URLFile, w.URL)
	if err != nil {
		return nil, fmt.Errorf("webhook: url-file: %w", err)
	}
	if r.url.EmptyFile() != "" {
		return nil, fmt.Errorf("webhook: url-file: %s is empty", w.URLFile)
	}
	secret, err := reload.NewPassword(w.SecretFile, o.Secret)
	if err != nil {
		return nil, fmt.Errorf("webhook: secret-file: %w", err)
	}
	if w.SecretFile != "" && reload.Trim(secret.Raw()) == "" {
		return nil, fmt.Errorf("webhook: secret-file: %s is empty", w.SecretFile)
	}
	u, err := r.address()
	if err != nil {
		return nil, err
	}
	if r.hook.Form == "" {
		r.hook.Form = inferFormat(u)
	}
	r.queue = newQueue(r.hook.Form)
	r.keyring = keyring{secret: secret, fromFile: w.SecretFile != ""}
	r.refreshKeys()
	if err := checkKey(r.keyring.keys[0]); err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	return r, nil
}

// address returns the receiver's current URL. The error omits the URL, which may be a secret.
func (r *receiver) address() (*url.URL, error) {
	u, err := url.Parse(reload.Trim(r.url.Raw()))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("webhook: the URL must start with http:// or https:// and include a host")
	}
	return u, nil
}

// warnf reports a problem. It identifies the receiver without the parts of its URL that may be secret.
func (r *receiver) warnf(format string, args ...any) {
	name := r.hook.URLFile
	if u, err := r.address(); err == nil {
		name = u.Scheme + "://" + u.Host
	}
	r.warn(fmt.Sprintf("webhook %d (%s): %s", r.position, name, fmt.Sprintf(format, args...)))
}

func (r *receiver) refreshKeys() {
	if warning := r.keyring.refresh(); warning != "" {
		r.warnf("%s", warning)
	}
}

// run delivers queued notifications until ctx is done.
func (r *receiver) run(ctx context.Context) {
	size, lastResend := maxBatch, time.Now()
	for ctx.Err() == nil {
		if time.Since(lastResend) >= r.resendInterval {
			r.queue.requeueActive()
			lastResend = time.Now()
		}
		if _, dropped := r.queue.counts(); dropped > r.dropped {
			r.warnf("dropped %d notifications because the queue is full", dropped-r.dropped)
			r.dropped = dropped
		}
		topics, next := r.queue.peek(size)
		if len(topics) == 0 {
			if resend := lastResend.Add(r.resendInterval); next.IsZero() || resend.Before(next) {
				next = resend
			}
			r.queue.await(ctx.Done(), time.Until(next))
			continue
		}
		batch := slices.Concat(topics...)
		sent, err := r.send(ctx, batch)
		if err == nil {
			if r.lastFailure != nil {
				r.warnf("the receiver accepts notifications again")
			}
			r.queue.ack(batch[:sent])
			r.delivered.Add(1)
			r.backoff.Reset()
			r.lastFailure, size = nil, min(2*size, maxBatch)
			continue
		}
		if ctx.Err() != nil {
			return
		}
		pause := r.handleFailure(err)
		if isPayloadRejected(err) { // one notification may be the cause, so send them one at a time
			pause = r.backoff.Initial
			if len(topics) == 1 {
				r.queue.postpone(topics[0])
			}
			size = 1
		}
		_ = retry.Sleep(ctx, pause) // the loop condition checks ctx
	}
}

// handleFailure counts a failure, warns about it unless it repeats the previous one, and returns the delay before the
// next attempt.
func (r *receiver) handleFailure(err error) time.Duration {
	r.failed.Add(1)
	if last := r.lastFailure; last == nil || causeOf(err) != causeOf(last) ||
		err.Error() != last.Error() && time.Since(r.warnedAt) >= rewarnInterval {
		r.lastFailure, r.warnedAt = err, time.Now()
		r.warnf("%s; retrying", err)
	}
	pause := r.backoff.Next()
	if statusErr := (*statusError)(nil); errors.As(err, &statusErr) {
		pause = max(pause, statusErr.retryAfter)
	}
	return pause
}

// send delivers as much of a batch as fits in one message, and returns the number of notifications delivered.
func (r *receiver) send(ctx context.Context, batch []*pending) (int, error) {
	switch { // removing a file revokes the receiver; if the file is only being rewritten, the retry succeeds
	case r.url.IsStale():
		return 0, errors.New("the url-file is missing or empty")
	case r.keyring.secret.IsStale():
		return 0, errors.New("the secret-file is missing or empty")
	}
	address, err := r.address()
	if err != nil {
		return 0, err
	}
	body, n, err := encode(r.hook.Form, r.queue.notices(batch, r.console), time.Now())
	if err != nil {
		return 0, err
	}
	r.refreshKeys()
	keys := r.keyring.keys
	err = r.post(ctx, address, body, keys[0])
	// Receivers reject a signature with all kinds of statuses.
	if status := statusOf(err); len(keys) > 1 && status >= http.StatusBadRequest && status != http.StatusTooManyRequests {
		if r.post(ctx, address, body, keys[1]) == nil {
			r.keyring.preferOther()
			return n, nil
		}
	}
	return n, err
}

// post sends one request, which it signs unless key is "".
func (r *receiver) post(ctx context.Context, address *url.URL, body []byte, key string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address.String(), bytes.NewReader(body))
	if err != nil {
		return errors.New("invalid URL")
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "lockctl")
	if err := checkKey(key); err != nil { // the secret-file can change
		return err
	}
	if key != "" {
		sign(request.Header, body, key)
	}
	response, err := r.client.Do(request)
	if err != nil {
		return envproxy.Explain(newTransportError(err, newRedactor(address, request.Header, key)), address)
	}
	defer func() { _ = response.Body.Close() }() // the response is only read
	if response.StatusCode/100 == 2 {
		return nil
	}
	err = newStatusError(response, newRedactor(address, request.Header, key))
	switch response.StatusCode {
	case http.StatusForbidden, http.StatusProxyAuthRequired, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		if address.Scheme == "http" { // without TLS, the response may be a proxy's own
			return envproxy.Explain(err, address)
		}
	}
	return err
}
