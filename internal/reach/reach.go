// Package reach connects to services, and tells people why that fails: nobody listens, nobody
// answers, or something else does.
package reach

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// defaultLimit is that of ClientOptions.ConnectTimeout.
const defaultLimit = 5 * time.Second

// patience is how long connecting may take before somebody looks what is in the way. A service that
// is just being started has as long.
const patience = time.Second

// A Service is what is to be reached.
type Service struct {
	Protocol Protocol
	Servers  []string // host:port each; none if they are not known
	TLS      bool     // connections begin with it
	WithTLS  string   // how a URL asks for that, such as "tls=true"; "" if it does not matter here

	FailFast bool // give up when nobody listens at any of the servers
	Given    bool // the connection is the caller's, and how it is made is not known
}

// Connect connects by the function, whose context ends after the limit, by default 5 s, or when it is
// clear that the service is not there. It returns nil or an Error that is ErrDenied, ErrClosed or
// ErrUnavailable of package recipes; ErrInvalid is returned as it is.
func (s Service) Connect(ctx context.Context, limit time.Duration, connect func(context.Context) error) error {
	if limit <= 0 {
		limit = defaultLimit
	}
	connecting, giveUp := context.WithTimeout(ctx, limit)
	defer giveUp()
	looking, stop := context.WithCancel(ctx)
	defer stop()
	ended, seen := make(chan struct{}), make(chan findings, 1)
	go func() { seen <- s.watch(looking, ended, giveUp) }() // ends soon after ended; waited for below
	err := connect(connecting)
	if err == nil || answered(err) {
		stop()
	}
	close(ended)
	found := <-seen
	switch {
	case ctx.Err() != nil:
		limit = 0
	case errors.Is(err, context.Canceled): // by who has looked
		err = context.DeadlineExceeded
	}
	return s.failed(err, found, limit)
}

// watch looks what is in the way when connecting takes long, and when it has failed. It gives up if
// that can't change soon.
func (s Service) watch(ctx context.Context, ended <-chan struct{}, giveUp func()) (found findings) {
	if s.Given || s.proxied() {
		return nil
	}
	for over := false; !over && !s.hopeless(found); {
		select {
		case <-ctx.Done():
			return found
		case <-ended:
			over = true
		case <-time.After(patience):
		}
		if ctx.Err() != nil { // it may be both
			return found
		}
		if found.identified() { // those are not asked again
			continue
		}
		now := s.look(ctx)
		if ctx.Err() != nil { // which cut it short
			return found
		}
		found = now
	}
	giveUp()
	return found
}

// proxied reports whether connections go through a proxy, which those of this package don't.
func (s Service) proxied() bool {
	if s.Protocol != Etcd && s.Protocol != DynamoDB || len(s.Servers) == 0 {
		return false
	}
	by, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: s.Servers[0]}})
	return by != nil || err != nil
}

// hopeless reports whether no server can become what it should be while somebody waits for it.
func (s Service) hopeless(found findings) bool {
	for _, f := range found {
		if !f.foreign && (!f.absent || !s.FailFast) {
			return false
		}
	}
	return len(found) > 0
}

// answered reports whether an error is the service's own, or the caller's mistake.
func answered(err error) bool {
	return errors.Is(err, errAnswered) || errors.Is(err, driver.ErrDenied) || errors.Is(err, recipes.ErrInvalid) || errors.Is(err, driver.ErrClosed)
}

// Failed is what Connect makes of an error of the service's.
func (s Service) Failed(err error) error { return s.failed(err, nil, defaultLimit) }

// failed is the error of Connect, after that limit, or 0 if the caller's context has ended before.
func (s Service) failed(err error, found findings, limit time.Duration) error {
	kind := recipes.ErrUnavailable
	switch {
	case err == nil, errors.Is(err, recipes.ErrInvalid):
		return err
	case errors.Is(err, driver.ErrDenied):
		kind = recipes.ErrDenied
	case errors.Is(err, driver.ErrClosed):
		kind = recipes.ErrClosed
	}
	text := found.text()
	if text == "" || !found.complete() {
		text = strings.TrimPrefix(text+"; "+s.where()+": "+own(err, kind, limit), "; ")
	}
	return &Error{Text: text, Kind: kind, Cause: err}
}

// where names the service.
func (s Service) where() string {
	if len(s.Servers) == 0 {
		return string(s.Protocol)
	}
	return string(s.Protocol) + " at " + strings.Join(s.Servers, ",")
}

// own is what an error itself says.
func own(err error, kind error, limit time.Duration) string {
	text := err.Error()
	switch before, late := strings.CutSuffix(text, context.DeadlineExceeded.Error()); {
	case errors.Is(kind, recipes.ErrDenied):
		return fmt.Sprintf("%v: %s", kind, text)
	case late && limit > 0:
		return before + fmt.Sprintf("no response within %v", limit)
	}
	return text
}

// An Error is of a kind, and has a cause, neither of which its text repeats.
type Error struct {
	Text        string
	Kind, Cause error
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

// Unwrap has errors.Is know the kind and the cause.
func (e *Error) Unwrap() []error { return []error{e.Kind, e.Cause} }

var errAnswered = errors.New("the backend responded")

// Answered is any other error of the service, such as that it has too many clients: nobody needs to
// look what is there.
func Answered(err error, text string) error {
	return &Error{Text: text, Kind: errAnswered, Cause: err}
}

// Denied is an error of the service about credentials or rights, which it has put into these words.
func Denied(err error, text string) error {
	return &Error{Text: text, Kind: driver.ErrDenied, Cause: err}
}
