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
	timeout   = 10 * time.Second // of a request
	maxBatch  = 100              // problems in a request
	firstWait = time.Second      // after the first that was not taken
	lastWait  = time.Minute      // an Alertmanager that was away is told before it takes all for over
	askedWait = 5 * time.Minute  // the longest that a receiver can ask for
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

// A receiver is one of those who are told.
type receiver struct {
	hook    problems.Webhook
	url     *reload.Password
	secret  *reload.Password
	console string
	warn    func(string)
	client  *http.Client
	queue   *queue
	backoff retry.Backoff
	said    string // the cause that Warn was told last, "" when it works
}

func newReceiver(w problems.Webhook, o Options) (*receiver, error) {
	r := &receiver{
		hook: w, console: o.Console, warn: o.Warn, backoff: retry.Backoff{First: firstWait, Last: lastWait},
		client: &http.Client{
			Timeout: timeout,
			// Requests are rare: by the next one somebody between can have dropped the connection.
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
			// Who is redirected to has not been chosen, and is not sent anything.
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
	if w.SecretFile != "" && r.secret.Now() == "" {
		return nil, fmt.Errorf("webhook: secret-file: %s is empty", w.SecretFile)
	}
	u, err := r.address()
	if err != nil {
		return nil, err
	}
	if r.hook.Form == "" {
		r.hook.Form = formOf(u)
	}
	r.queue = newQueue(r.hook.Form == formAlertmanager)
	return r, nil
}

// address is where to send to. Its error does not repeat it, as it can be a secret.
func (r *receiver) address() (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(r.url.Now()))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("webhook: the URL must start with http:// or https:// and include a host")
	}
	return u, nil
}

// run sends what is in the queue until the context ends.
func (r *receiver) run(ctx context.Context) {
	size, repeated := maxBatch, time.Now()
	for ctx.Err() == nil {
		if time.Since(repeated) >= repeat {
			r.queue.repeat()
			repeated = time.Now()
		}
		batch, dropped := r.queue.first(size)
		if dropped > 0 {
			r.warn(fmt.Sprintf("webhook %s: dropped %d notifications because the queue is full", r.name(), dropped))
		}
		if len(batch) == 0 {
			r.queue.await(ctx.Done(), time.Until(repeated.Add(repeat)))
			continue
		}
		err := r.send(ctx, batch)
		if err == nil {
			r.queue.taken(batch)
			r.backoff.Reset()
			r.said, size = "", min(2*size, maxBatch)
			continue
		}
		pause := r.failed(ctx, err)
		if unwanted(err) { // one of them may be
			if pause = r.backoff.First; len(batch) == 1 {
				r.queue.refused(batch[0])
			}
			size = 1
		}
		_ = retry.Sleep(ctx, pause) // the loop asks the context
	}
}

// failed tells of an error that is new, and says how long to wait.
func (r *receiver) failed(ctx context.Context, err error) time.Duration {
	if cause := causeOf(err); cause != r.said && ctx.Err() == nil {
		r.said = cause
		r.warn(fmt.Sprintf("webhook %s: %s; retrying", r.name(), err))
	}
	pause := r.backoff.Next()
	if a := (*answer)(nil); errors.As(err, &a) {
		pause = max(pause, a.wait)
	}
	return pause
}

// causeOf is the innermost text of an error. Those around it can have the number of a port, another one each time.
func causeOf(err error) string {
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		err = inner
	}
	return err.Error()
}

// An answer is the error of one that says no.
type answer struct {
	status int
	wait   time.Duration // which the receiver asks for
}

func (a *answer) Error() string {
	text := strings.TrimSpace(fmt.Sprintf("the receiver returned %d %s", a.status, http.StatusText(a.status)))
	if a.status/100 == 3 {
		text += " (redirects are not followed)"
	}
	return text
}

// unwanted reports whether the receiver does not want this request, and may want another one.
func unwanted(err error) bool {
	var a *answer
	return errors.As(err, &a) &&
		(a.status == http.StatusBadRequest || a.status == http.StatusRequestEntityTooLarge || a.status == http.StatusUnprocessableEntity)
}

// name is the receiver without what can be secret in its address.
func (r *receiver) name() string {
	u, err := r.address()
	if err != nil {
		return r.hook.URLFile
	}
	return u.Scheme + "://" + u.Host
}

// send makes one request, which was taken if there is no error.
func (r *receiver) send(ctx context.Context, batch []*pending) error {
	switch { // removing a file revokes the receiver; a file that is only being rewritten is back for the retry
	case r.url.Withdrawn():
		return errors.New("the url-file is missing or empty")
	case r.secret.Withdrawn():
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
	if secret := r.secret.Now(); secret != "" {
		sign(request.Header, body, secret)
	}
	response, err := r.client.Do(request)
	if err != nil {
		if failed := (*url.Error)(nil); errors.As(err, &failed) {
			err = failed.Err // without the address
			if failed.Timeout() {
				err = fmt.Errorf("no response within %v", timeout)
			}
		}
		return err
	}
	_ = response.Body.Close() // it says no more than the status
	if response.StatusCode/100 == 2 {
		return nil
	}
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After")) // a date is not waited for
	return &answer{response.StatusCode, time.Duration(min(max(seconds, 0), int(askedWait/time.Second))) * time.Second}
}
