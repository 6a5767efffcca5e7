// Package echolimit provides rate-limiting middleware for the Echo framework. It behaves like
// package [httplimit], which documents the responses and headers.
//
//	limit, err := echolimit.NewWithConfig(limiter, echolimit.Config{
//		Skipper: func(c echo.Context) bool { return c.Path() == "/healthz" },
//	})
//	…
//	e.Use(limit)
package echolimit

import (
	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/ratelimit/httplimit"
)

// Config configures the middleware. The zero value selects all defaults.
type Config struct {
	// Skipper reports whether a request bypasses the limiter, with the same effect as
	// Options.Exempt: the request takes no token, receives no rate-limit headers, and is served
	// even if the limiter is closed or the backend is unreachable. A request is exempt if either
	// function returns true. Echo's middleware.Skipper is assignable to this field. Skipper is
	// called concurrently. By default, no request is skipped.
	Skipper func(echo.Context) bool
	// Options are the settings that this middleware shares with package httplimit.
	Options httplimit.Options
}

// New returns middleware that passes admitted and exempt requests to the next handler and rejects
// all others. A nil opts selects all defaults. New returns recipes.ErrInvalid if limiter is nil or
// an option is invalid.
func New(limiter *ratelimit.Limiter, opts *httplimit.Options) (echo.MiddlewareFunc, error) {
	var config Config
	if opts != nil {
		config.Options = *opts
	}
	return NewWithConfig(limiter, config)
}

// NewWithConfig is like [New], but also accepts a Skipper, which can inspect the matched route and
// the values that earlier middleware stored in the echo.Context.
func NewWithConfig(limiter *ratelimit.Limiter, config Config) (echo.MiddlewareFunc, error) {
	l, err := httplimit.NewLimit(limiter, &config.Options)
	if err != nil {
		return nil, err
	}
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error {
			if config.Skipper != nil && config.Skipper(c) {
				return next(c)
			}
			if !l.Admit(c.Response(), c.Request()) {
				return nil // Admit has written the response
			}
			return next(c)
		}
	}, nil
}
