package worker

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/ratelimit"
)

// ExactLimiter is the name of the limiter that uses exact mode, in which decisions are committed to the backend.
const ExactLimiter = "exact"

// TrialLimiter is the name of the limiter whose shadow mode the workers switch. Only the requests that spend tokens count as granted.
const TrialLimiter = "trial"

// LimiterConfig returns the configuration of the named limiter. A process that starts with an incorrect clock
// can add tokens unless its limiter is strict, so workers use strict limiters.
func LimiterConfig(name string) ratelimit.Config {
	config := ratelimit.Config{Rate: ratelimit.PerSecond(40), Burst: 20}
	if name == ExactLimiter {
		config.Mode = ratelimit.Exact
	}
	return config
}

// spend requests tokens from a limiter. It usually doesn't wait, so that the time of spending is known precisely.
func (l *loop) spend(ctx context.Context, limiter *ratelimit.Limiter) {
	if limiter.Name() == TrialLimiter && l.oneIn(100) {
		l.switchShadow(ctx, TrialLimiter)
	}
	n := 1 + l.rand.IntN(3)
	e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Limiter, Name: limiter.Name(), N: n})
	defer cancel()
	decide := limiter.AllowN
	if l.oneIn(4) {
		decide = limiter.WaitN
	}
	decision, err := decide(waitCtx, "", int64(n))
	switch {
	case err != nil:
		l.recordFailure(ctx, e, err)
	case decision.ShadowDenied:
		l.log.Add(history.Event{Type: history.Shadowed, Kind: history.Limiter, Name: e.Name, N: n})
		l.logFailure(ctx, e, errRateLimited)
	case !decision.OK && decision.Shadow:
		l.log.Add(history.Event{Type: history.Violation, Name: "shadow", Err: l.config.Proc + " had a request rejected in shadow mode"})
		l.recordFailure(ctx, e, errRateLimited)
	case !decision.OK:
		l.recordFailure(ctx, e, errRateLimited)
	default:
		e.Type = history.Granted
		l.log.Add(e)
	}
}

var errRateLimited = errors.New("rejected by the rate limiter")

// switchShadow turns a limiter's shadow mode on or off.
func (l *loop) switchShadow(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	config := LimiterConfig(name)
	config.Shadow = l.oneIn(2)
	if _, err := ratelimit.Set(ctx, l.client, name, config); err != nil {
		l.errorText(err)
	}
}
