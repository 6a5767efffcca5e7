package lockapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/weblink"
	"github.com/lockctl/lockctl/recipes"
)

// The limits of acquire.
const (
	maxWait    = time.Hour
	maxWaiters = 2000 // for each API token
	maxID      = 128  // in bytes, which leaves room for the token's name
	maxText    = 256  // of an owner's label and host, in bytes
)

const (
	// negligibleDivisor determines the part of the TTL that a wait may use up.
	negligibleDivisor = 20
	// driftDivisor determines the part of a wait that is not credited, in case the caller's clock runs slower. Package recipes
	// allows for the same drift during the TTL.
	driftDivisor = 1000
)

// recheckInterval is how often the permission of a waiter is checked again.
const recheckInterval = 3 * time.Second

// anonymous is the program of a caller without an API token.
const anonymous = "http"

// An acquireRequest holds the validated fields of a request.
type acquireRequest struct {
	name      string
	ttl, wait time.Duration
	options   recipes.DetachedOptions
}

func (h *Handler) parseAcquire(c *call) (r acquireRequest, err error) {
	var nameErr, ttlErr, waitErr, idErr, ownerErr error
	r.name, nameErr = c.body.required("name")
	r.ttl, ttlErr = c.body.ttl()
	r.wait, waitErr = c.body.duration("wait", 0, maxWait, "from 0 to 1 hour")
	r.options.ID, idErr = holdID(c)
	r.options.Owner, ownerErr = h.owner(c)
	r.options.Backend = c.backend.Identity
	return r, cmp.Or(nameErr, ttlErr, waitErr, idErr, ownerErr)
}

// holdID returns the idempotency ID to store, or "". It starts with the token's name, so that programs which happen to choose
// the same ID never share a hold.
func holdID(c *call) (string, error) {
	id, err := c.body.identifier("id")
	switch id = cmp.Or(id, strings.Trim(c.r.Header.Get("Idempotency-Key"), `"`)); {
	case err != nil || id == "":
		return "", err
	case len(id) > maxID:
		return "", invalidField("id", "is %d bytes long; the maximum is %d", len(id), maxID)
	case c.caller.Name == "":
		return id, nil
	}
	return strings.NewReplacer("%", "%25", ":", "%3A").Replace(c.caller.Name) + ":" + id, nil
}

// owner describes the caller. The token's name is also the program, because Owner.String omits the user.
func (h *Handler) owner(c *call) (recipes.Owner, error) {
	label, labelErr := c.body.text("label")
	host, hostErr := c.body.text("host")
	link, linkErr := c.body.text("link")
	o := recipes.Owner{Program: cmp.Or(c.caller.Name, anonymous), User: c.caller.Name, Host: cmp.Or(host, h.config.Address(c.r)), Label: label, Link: link}
	switch problem := weblink.Problem(link); {
	case len(label) > maxText:
		return o, invalidField("label", "is %d bytes long; the maximum is %d", len(label), maxText)
	case len(host) > maxText:
		return o, invalidField("host", "is %d bytes long; the maximum is %d", len(host), maxText)
	case link != "" && problem != "":
		return o, invalidField("link", "%s", problem)
	}
	return o, cmp.Or(labelErr, hostErr, linkErr)
}

func (h *Handler) acquire(c *call) (any, error) {
	r, err := h.parseAcquire(c)
	if err != nil {
		return nil, err
	}
	if err := c.caller.check(access.Lock, c.backend.Name, r.name); err != nil {
		return nil, err
	}
	client, err := c.backend.connect(c.r.Context())
	if err != nil {
		return nil, err
	}
	var hold recipes.DetachedHold
	var sent time.Time
	if ctx := detach.WithSent(c.r.Context(), &sent); r.wait == 0 {
		hold, err = r.try(ctx, client)
	} else {
		hold, err = h.await(ctx, c, client, r)
	}
	if err = cmp.Or(err, c.r.Context().Err()); err == nil {
		return newHoldResponse(c, hold, r.credit(sent.Sub(c.received))+r.ttl), nil
	}
	if hold.Key != (recipes.HoldKey{}) && r.options.ID == "" { // with an ID, a retry may already have the hold
		if _, err := releaseHold(c, client, hold.Key); err != nil {
			c.backend.warn(fmt.Errorf("a hold that no caller has received lasts until it expires: %w", err))
		}
	}
	return nil, r.explain(err)
}

// credit returns how much of the time before the grant does not count against the TTL.
func (r acquireRequest) credit(waited time.Duration) time.Duration {
	if waited < r.ttl/negligibleDivisor {
		return 0
	}
	return waited - waited/driftDivisor
}

func (r acquireRequest) try(ctx context.Context, client *recipes.Client) (recipes.DetachedHold, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r.options.Try = true
	return client.AcquireDetached(ctx, r.name, r.ttl, &r.options)
}

// await waits for the lock until the time is up, the caller disconnects or loses its permission, or the server stops.
// An error can come with a hold.
func (h *Handler) await(ctx context.Context, c *call, client *recipes.Client, r acquireRequest) (recipes.DetachedHold, error) {
	if !h.waiters.add(c.caller.Name) {
		return recipes.DetachedHold{}, &Problem{Status: http.StatusTooManyRequests, Code: TooManyWaiters, Detail: fmt.Sprintf(
			"This caller already has %d requests waiting on this server. Retry when some have ended.", maxWaiters)}
	}
	defer h.waiters.remove(c.caller.Name)
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Time{}) // HTTP/2 would reset the stream at the server's WriteTimeout
	allowed, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	defer context.AfterFunc(h.stopping, func() { abort(errStopping) })()
	defer lifetime.Repeat(allowed, recheckInterval, func(context.Context) (time.Duration, bool) {
		caller, err := h.config.Authenticate(c.r)
		if err := cmp.Or(err, caller.check(access.Lock, c.backend.Name, r.name)); err != nil {
			abort(err)
		}
		return recheckInterval, true
	})()
	ctx, cancel := context.WithDeadline(allowed, c.received.Add(r.wait))
	defer cancel()

	hold, err := client.AcquireDetached(ctx, r.name, r.ttl, &r.options)
	switch {
	case err != nil && allowed.Err() != nil:
		return hold, context.Cause(allowed)
	case err != nil && ctx.Err() != nil && !errors.Is(err, recipes.ErrHeld) && hold.Key == recipes.HoldKey{}:
		return r.try(allowed, client) // the wait ended during a request, which proves no outage
	}
	return hold, err
}

// explain converts the errors that only acquire has.
func (r acquireRequest) explain(err error) error {
	if held, ok := errors.AsType[*recipes.HeldError](err); ok {
		return heldProblem(held, r.wait)
	}
	// Any other loss is that of the server's session, and the caller should retry.
	if lost, ok := errors.AsType[*recipes.LostError](err); ok && lost.Reason == recipes.LostBroken && lost.Why != "" {
		by := ""
		if lost.By != (recipes.Owner{}) {
			by = " by " + lost.By.String()
		}
		return &Problem{Status: http.StatusGone, Code: Lost, Detail: fmt.Sprintf(
			"The wait for lock %q was ended%s: %s.", r.name, by, human.Clip(lost.Why, maxText))}
	}
	return err
}

// waiterCounts counts the waiting requests by API token.
type waiterCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

// add counts a request, unless the token has reached maxWaiters.
func (w *waiterCounts) add(token string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts[token] >= maxWaiters {
		return false
	}
	if w.counts == nil {
		w.counts = map[string]int{}
	}
	w.counts[token]++
	return true
}

func (w *waiterCounts) remove(token string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts[token]--; w.counts[token] == 0 {
		delete(w.counts, token)
	}
}
