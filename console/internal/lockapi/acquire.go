package lockapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/detach"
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

// pollTime is how long a request with "poll" blocks. It is below any proxy's timeout, and ends before the waiter's next renewal is
// due, so a caller that has left is never renewed.
const pollTime = 2 * time.Second

// anonymous is the program of a caller without an API token.
const anonymous = "http"

// An acquireRequest holds the validated fields of a request.
type acquireRequest struct {
	name      string
	ttl, wait time.Duration
	options   recipes.DetachedOptions
	resumable *detach.Wait // nil unless the request has an ID, and waits or polls
}

func (h *Handler) parseAcquire(c *call) (r acquireRequest, err error) {
	var nameErr, ttlErr, waitErr, idErr, ownerErr error
	r.name, nameErr = c.body.required("name")
	r.ttl, ttlErr = c.body.ttl()
	r.wait, waitErr = c.body.duration("wait", 0, maxWait, "from 0 to 1 hour")
	r.options.ID, idErr = holdID(c)
	r.options.Owner, ownerErr = h.owner(c)
	r.options.Backend = c.backend.Identity
	if err := cmp.Or(nameErr, ttlErr, waitErr, idErr, ownerErr); err != nil {
		return r, err
	}
	poll, err := r.parsePoll(c.body)
	if poll || r.options.ID != "" && r.wait > 0 {
		r.resumable = &detach.Wait{Until: c.received.Add(r.wait), Since: c.received}
	}
	if poll {
		r.resumable.Poll = c.received.Add(pollTime)
	}
	return r, err
}

// parsePoll returns the field "poll", which defaults to false.
func (r acquireRequest) parsePoll(body body) (bool, error) {
	switch poll, ok := body["poll"].(bool); {
	case !ok && body["poll"] != nil:
		return false, invalidField("poll", "must be true or false")
	case !poll:
		return false, nil
	case r.options.ID == "":
		return false, invalidField("poll", `requires an "id", with which the next request resumes the wait`)
	case body["wait"] == nil:
		return false, invalidField("poll", `requires a "wait", which is the time that is left to wait across all requests`)
	}
	return true, nil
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
	case strings.ContainsFunc(id, unicode.IsControl): // package recipes would count the token's name in the position
		return "", invalidField("id", "contains a control character")
	case c.caller.Name == "":
		return id, nil
	}
	return strings.NewReplacer("%", "%25", ":", "%3A").Replace(c.caller.Name) + ":" + id, nil
}

// owner describes the caller. The token's name is also the program, because Owner.String omits the user. That binds the hold to
// the token; see detach.WithCaller.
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
	if ctx := detach.WithSent(c.r.Context(), &sent); r.wait == 0 && r.resumable == nil {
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
	return nil, r.explain(c, err)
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

// explain converts the errors that only acquire has.
func (r acquireRequest) explain(c *call, err error) error {
	if held, ok := errors.AsType[*recipes.HeldError](err); ok {
		return heldProblem(held, r.waited(c))
	}
	// Any other loss is that of the waiter's session, and the caller should retry.
	if lost, ok := errors.AsType[*recipes.LostError](err); ok && lost.Reason == recipes.LostBroken && lost.Why != "" {
		return evictedProblem(lost, errors.Is(err, detach.ErrBrokenID))
	}
	return err
}

// waited returns the duration of the whole wait. That of earlier requests may come from another replica's clock.
func (r acquireRequest) waited(c *call) time.Duration {
	if r.resumable == nil {
		return r.wait
	}
	return max(time.Since(r.resumable.Since), time.Since(c.received))
}
