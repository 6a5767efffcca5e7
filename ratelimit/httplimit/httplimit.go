package httplimit

import (
	"encoding/json"
	"fmt"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/internal/errlog"
	"github.com/lockctl/lockctl/recipes"
)

// Options configure the middleware. A nil *Options selects all defaults. The functions are called
// concurrently, from the goroutines that serve requests.
type Options struct {
	// Key returns the key whose budget a request is charged to, such as a tenant or a route. The
	// key "" is the limiter's own budget. Defaults to ByAddress.
	Key func(*http.Request) string
	// Tokens returns the cost of a request. A request that costs 0 or less is exempt. Defaults to
	// 1 token per request.
	Tokens func(*http.Request) int64
	// Policy is the policy name in the response headers. It may contain letters, digits, "-", "_",
	// "." and "/". Defaults to the limiter's name, with any other character replaced by "-".
	Policy string
	// Refuse writes the response to a rejected request. The rate-limit headers are already set. If
	// the request costs more than the limiter's capacity, the decision's Err is
	// ratelimit.ErrTooMany and there is no Retry-After header, because a retry cannot succeed.
	// If the decision is Degraded, the reason is an unreachable backend, not an exceeded limit.
	// Defaults to Problem.
	Refuse func(http.ResponseWriter, *http.Request, ratelimit.Decision)
	// OnError is called when the limiter returns an error instead of a decision: the limiter is
	// closed or has no configuration, the backend denies access, or the request's context is done.
	// The request then receives status 503. An unreachable backend is not an error; see
	// ratelimit.Options.OnUnavailable. By default, one error per minute is logged with log/slog.
	OnError func(*http.Request, error)
	// Exempt reports whether a request, such as a health check, bypasses the limiter. An exempt
	// request takes no token, receives no rate-limit headers, and is served even if the limiter is
	// closed or the backend is unreachable. Key and Tokens are not called for it. By default, no
	// request is exempt.
	Exempt func(*http.Request) bool
}

// A Limit admits or rejects HTTP requests on behalf of middleware. Create one with [NewLimit]. It is
// safe for concurrent use.
type Limit struct {
	limiter *ratelimit.Limiter
	opts    Options
}

const policyChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./"

// NewLimit returns a Limit, for frameworks that have their own handler type. It returns
// recipes.ErrInvalid if limiter is nil or Options.Policy is invalid.
func NewLimit(limiter *ratelimit.Limiter, opts *Options) (*Limit, error) {
	l := &Limit{limiter: limiter}
	if opts != nil {
		l.opts = *opts
	}
	if limiter == nil {
		return nil, &recipes.InvalidError{Field: "limiter", Problem: "is nil"}
	}
	if strings.Trim(l.opts.Policy, policyChars) != "" {
		return nil, &recipes.InvalidError{Field: "Options.Policy", Problem: "may contain only letters, digits and -_./"}
	}
	if l.opts.Policy == "" {
		l.opts.Policy = strings.Map(func(r rune) rune {
			if strings.ContainsRune(policyChars, r) {
				return r
			}
			return '-'
		}, limiter.Name())
	}
	if l.opts.Key == nil {
		l.opts.Key = ByAddress
	}
	if l.opts.Tokens == nil {
		l.opts.Tokens = func(*http.Request) int64 { return 1 }
	}
	if l.opts.OnError == nil {
		var log errlog.Log
		l.opts.OnError = func(r *http.Request, err error) { log.Report(r.Context(), err) }
	}
	if l.opts.Refuse == nil {
		l.opts.Refuse = Problem
	}
	return l, nil
}

// New returns a handler that passes admitted and exempt requests to next and rejects all others.
// It returns recipes.ErrInvalid if limiter is nil or an option is invalid.
func New(next http.Handler, limiter *ratelimit.Limiter, opts *Options) (http.Handler, error) {
	l, err := NewLimit(limiter, opts)
	if err != nil {
		return nil, err
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.Admit(w, r) {
			next.ServeHTTP(w, r)
		}
	}), nil
}

// Admit reports whether a request may proceed, and sets the rate-limit headers unless the request
// is exempt or the limiter is in shadow mode. If Admit returns false, it has already written the response.
func (l *Limit) Admit(w http.ResponseWriter, r *http.Request) bool {
	if l.opts.Exempt != nil && l.opts.Exempt(r) {
		return true
	}
	n := l.opts.Tokens(r)
	if n <= 0 {
		return true
	}
	d, err := l.limiter.AllowN(r.Context(), l.opts.Key(r), n)
	if err != nil {
		l.opts.OnError(r, err)
		// Respond even if the context is done: after a server-side deadline, the client is still waiting.
		writeUnavailable(w)
		return false
	}
	if !d.Shadow { // clients would slow down by themselves
		l.SetHeader(w.Header(), d)
	}
	if !d.OK {
		l.opts.Refuse(w, r, d)
	}
	return d.OK
}

// SetHeader adds the RateLimit and RateLimit-Policy headers for a decision, unless an outage caused
// a rejection. It also sets Retry-After if the request was rejected and a retry can succeed.
func (l *Limit) SetHeader(h http.Header, d ratelimit.Decision) {
	if d.OK || !d.Degraded { // otherwise, the headers would claim that the client has used up its quota
		// Add instead of Set: the headers list every policy that applies to the request.
		h.Add("RateLimit-Policy", fmt.Sprintf("%q;q=%d;w=%d", l.opts.Policy, d.Rate.Tokens, seconds(d.Rate.Per)))
		h.Add("RateLimit", fmt.Sprintf("%q;r=%d;t=%d", l.opts.Policy, d.Remaining, seconds(d.ResetAfter)))
	}
	if !d.OK && d.RetryAfter != ratelimit.Never {
		h.Set("Retry-After", strconv.FormatInt(max(seconds(d.RetryAfter), 1), 10))
	}
}

// seconds returns d in whole seconds, rounded up.
func seconds(d time.Duration) int64 { return int64(math.Ceil(d.Seconds())) }

// problem is an RFC 9457 problem details object.
type problem struct {
	Type     string   `json:"type,omitempty"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail,omitempty"`
	Violated []string `json:"violated-policies,omitempty"`
}

// Problem responds with status 429 and an RFC 9457 problem details body, whose type is the IETF
// draft's "quota-exceeded". If the decision is Degraded, the status is 503 instead. Problem is the
// default for [Options.Refuse].
func Problem(w http.ResponseWriter, _ *http.Request, d ratelimit.Decision) {
	if d.Degraded {
		writeUnavailable(w)
		return
	}
	detail := "The request costs more tokens than the rate limit allows at once."
	if d.RetryAfter != ratelimit.Never {
		detail = fmt.Sprintf("Try again after %d s.", max(seconds(d.RetryAfter), 1))
	}
	p := problem{
		Type:  "https://iana.org/assignments/http-problem-types#quota-exceeded",
		Title: "Too many requests", Status: http.StatusTooManyRequests, Detail: detail,
	}
	// The last policy refused the request; the earlier ones admitted it.
	if fields := w.Header().Values("RateLimit-Policy"); len(fields) > 0 {
		name, _, _ := strings.Cut(fields[len(fields)-1], ";")
		p.Violated = []string{strings.Trim(name, `"`)}
	}
	writeProblem(w, p)
}

func writeUnavailable(w http.ResponseWriter) {
	writeProblem(w, problem{Title: "Service unavailable", Status: http.StatusServiceUnavailable, Detail: "The rate limit can't be checked."})
}

func writeProblem(w http.ResponseWriter, p problem) {
	body, err := json.Marshal(p)
	if err != nil {
		w.WriteHeader(p.Status)
		return
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(body, '\n')) // the client may have disconnected
}

// ByAddress returns the remote address of the request's connection, without the port, for use as a
// key. For IPv6 it returns the /64 prefix, because one customer typically controls a whole /64. Behind
// a proxy, the remote address is the proxy's, so use a different key there.
func ByAddress(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	host, _, _ = strings.Cut(host, "%")
	ip := net.ParseIP(host)
	if ip == nil || ip.To4() != nil {
		return host
	}
	return ip.Mask(net.CIDRMask(64, 128)).String() + "/64"
}

// Together returns the same key for every request, so that all requests share one budget.
func Together(*http.Request) string { return "" }
