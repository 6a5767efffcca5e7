package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/reload"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
)

const (
	requestTimeout = 10 * time.Second
	maxBatch       = 100             // problems per request
	minBackoff     = time.Second     // after the first failed request
	maxBackoff     = time.Minute     // below alertTTL, so a recovered Alertmanager is updated before alerts expire
	maxRetryAfter  = 5 * time.Minute // upper limit for a receiver's Retry-After header
)

// Options configure a [Sender].
type Options struct {
	Webhooks []problems.Webhook
	// Secret is the signing key for webhooks that have no SecretFile. If it is empty, their requests are not
	// signed.
	Secret string
	// Console is the console's external URL. If it is empty, notifications contain no links.
	Console string
	// Warn, if not nil, is called when delivery to a receiver fails. It is not called again for that failure
	// until delivery succeeds or the cause changes. Messages omit the parts of the URL that may be secret.
	// Warn is also called when a full queue drops notifications. It may be called concurrently.
	Warn func(problem string)
}

// A Sender delivers problem notifications to webhooks while [Sender.Run] is running.
type Sender struct {
	receivers []*receiver
}

// New returns a Sender. It reads the URL and secret files immediately, and the Sender rereads them for every
// request so that secrets can be rotated.
func New(o Options) (*Sender, error) {
	s := &Sender{}
	for _, w := range o.Webhooks {
		r, err := newReceiver(w, o)
		if err != nil {
			return nil, err
		}
		s.receivers = append(s.receivers, r)
	}
	return s, nil
}

// Tell queues notifications of the changes for all matching webhooks. It does not wait for delivery.
func (s *Sender) Tell(changes []problems.Change) {
	for _, r := range s.receivers {
		var wanted []problems.Change
		for _, c := range changes {
			if r.hook.Wants(c.Problem) {
				wanted = append(wanted, c)
			}
		}
		if len(wanted) > 0 {
			r.queue.add(wanted)
		}
	}
}

// Run delivers notifications until ctx is done. Notifications that are still queued then are not sent.
func (s *Sender) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, r := range s.receivers {
		wg.Go(func() { r.run(ctx) })
	}
	wg.Wait()
}

// A receiver delivers notifications to one webhook.
type receiver struct {
	hook      problems.Webhook
	url       *reload.Password
	secret    *reload.Password
	console   string
	warn      func(string)
	client    *http.Client
	queue     *queue
	backoff   retry.Backoff
	lastCause string // the cause of the failure last passed to warn; "" after a success
}

func newReceiver(w problems.Webhook, o Options) (*receiver, error) {
	r := &receiver{
		hook: w, console: o.Console, warn: o.Warn, backoff: retry.Backoff{Initial: minBackoff, Max: maxBackoff},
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
	if r.url, err = reload.NewPassword(w.URLFile, w.URL); err != nil {
		return nil, fmt.Errorf("webhook: url-file: %w", err)
	}
	if r.secret, err = reload.NewPassword(w.SecretFile, o.Secret); err != nil {
		return nil, fmt.Errorf("webhook: secret-file: %w", err)
	}
	if w.SecretFile != "" && r.secret.Current() == "" {
		return nil, fmt.Errorf("webhook: secret-file: %s is empty", w.SecretFile)
	}
	u, err := r.address()
	if err != nil {
		return nil, err
	}
	if r.hook.Form == "" {
		r.hook.Form = inferFormat(u)
	}
	r.queue = newQueue(r.hook.Form == formatAlertmanager)
	return r, nil
}

// address returns the receiver's current URL. The error omits the URL, which may be a secret.
func (r *receiver) address() (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(r.url.Current()))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("webhook: the URL must start with http:// or https:// and include a host")
	}
	return u, nil
}

// run delivers queued notifications until ctx is done.
func (r *receiver) run(ctx context.Context) {
	size, lastResend := maxBatch, time.Now()
	for ctx.Err() == nil {
		if time.Since(lastResend) >= resendInterval {
			r.queue.requeueActive()
			lastResend = time.Now()
		}
		batch, dropped := r.queue.peek(size)
		if dropped > 0 {
			r.warn(fmt.Sprintf("webhook %s: dropped %d notifications because the queue is full", r.name(), dropped))
		}
		if len(batch) == 0 {
			r.queue.await(ctx.Done(), time.Until(lastResend.Add(resendInterval)))
			continue
		}
		err := r.send(ctx, batch)
		if err == nil {
			r.queue.ack(batch)
			r.backoff.Reset()
			r.lastCause, size = "", min(2*size, maxBatch)
			continue
		}
		pause := r.handleFailure(ctx, err)
		if isPayloadRejected(err) { // one notification may be the cause, so send them one at a time
			if pause = r.backoff.Initial; len(batch) == 1 {
				r.queue.postpone(batch[0])
			}
			size = 1
		}
		_ = retry.Sleep(ctx, pause) // the loop condition checks ctx
	}
}

// handleFailure warns about an error unless its cause is unchanged, and returns the delay before the next attempt.
func (r *receiver) handleFailure(ctx context.Context, err error) time.Duration {
	if cause := causeOf(err); cause != r.lastCause && ctx.Err() == nil {
		r.lastCause = cause
		r.warn(fmt.Sprintf("webhook %s: %s; retrying", r.name(), err))
	}
	pause := r.backoff.Next()
	if statusErr := (*statusError)(nil); errors.As(err, &statusErr) {
		pause = max(pause, statusErr.retryAfter)
	}
	return pause
}

// causeOf returns the text of the innermost error. The outer errors can include a port number that differs each time.
func causeOf(err error) string {
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		err = inner
	}
	return err.Error()
}

// A statusError is a response with a status other than 2xx.
type statusError struct {
	status     int
	retryAfter time.Duration // from the Retry-After header
}

func (e *statusError) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("the receiver returned %d %s", e.status, http.StatusText(e.status)))
	if e.status/100 == 3 {
		text += " (redirects are not followed)"
	}
	return text
}

// isPayloadRejected reports whether the receiver rejected the request's body, and so might accept a different one.
func isPayloadRejected(err error) bool {
	var e *statusError
	return errors.As(err, &e) &&
		(e.status == http.StatusBadRequest || e.status == http.StatusRequestEntityTooLarge || e.status == http.StatusUnprocessableEntity)
}

// name identifies the receiver without the parts of its URL that may be secret.
func (r *receiver) name() string {
	u, err := r.address()
	if err != nil {
		return r.hook.URLFile
	}
	return u.Scheme + "://" + u.Host
}

// send delivers a batch in one request.
func (r *receiver) send(ctx context.Context, batch []*pending) error {
	switch { // removing a file revokes the receiver; if the file is only being rewritten, the retry succeeds
	case r.url.IsStale():
		return errors.New("the url-file is missing or empty")
	case r.secret.IsStale():
		return errors.New("the secret-file is missing or empty")
	}
	address, err := r.address()
	if err != nil {
		return err
	}
	notices := make([]Notice, 0, len(batch))
	for _, c := range batch {
		notices = append(notices, newNotice(c.Change, r.console))
	}
	body, err := encode(r.hook.Form, notices, time.Now())
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address.String(), bytes.NewReader(body))
	if err != nil {
		return errors.New("invalid URL")
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "lockctl")
	if secret := r.secret.Current(); secret != "" {
		sign(request.Header, body, secret)
	}
	response, err := r.client.Do(request)
	if err != nil {
		if urlErr := (*url.Error)(nil); errors.As(err, &urlErr) {
			err = urlErr.Err // omit the URL
			if urlErr.Timeout() {
				err = fmt.Errorf("no response within %v", requestTimeout)
			}
		}
		return err
	}
	_ = response.Body.Close() // only the status matters
	if response.StatusCode/100 == 2 {
		return nil
	}
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // the HTTP-date form is ignored
	return &statusError{response.StatusCode, time.Duration(min(max(seconds, 0), int(maxRetryAfter/time.Second))) * time.Second}
}
