package operate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// SetLimit changes the configuration of a rate limiter. It calls next with the result of [InspectLimit], and stores the
// configuration that next returns. It returns the states before and after the change.
func (c *Client) SetLimit(
	ctx context.Context, name string, next func(ratelimit.State) (ratelimit.Config, error), reason string,
) (before, after ratelimit.State, err error) {
	if err := c.requireRecipes("rate limits"); err != nil {
		return before, after, err
	}
	if before, err = InspectLimit(ctx, c.Recipes, name); err != nil {
		return before, after, err
	}
	config, err := next(before)
	if err != nil {
		return before, after, err
	}
	if after, err = ratelimit.Set(ctx, c.Recipes, name, config); err != nil {
		return before, after, err
	}
	act := recipes.Act{Do: recipes.ActLimit, Kind: recipes.KindLimiter, Name: name, After: Allows(after.Config), Reason: reason}
	if before.Config != (ratelimit.Config{}) {
		act.Before = Allows(before.Config)
	}
	c.Note(ctx, act)
	return before, after, nil
}

// InspectLimit is like [ratelimit.Inspect], but a key without settings of its own has its limiter's current Config, even if the
// key is not stored. The limiter of such a key is the longest stored prefix of its name that ends before a slash.
func InspectLimit(ctx context.Context, c *recipes.Client, name string) (ratelimit.State, error) {
	s, err := ratelimit.Inspect(ctx, c, name)
	if err != nil || s.Set && (s.Own || s.Parent == "") {
		return s, err
	}
	for at := strings.LastIndex(name, "/"); at > 0; at = strings.LastIndex(name[:at], "/") {
		if s.Set && name[:at] != s.Parent {
			continue
		}
		switch parent, err := ratelimit.Inspect(ctx, c, name[:at]); {
		case errors.Is(err, recipes.ErrInvalid), errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrDenied):
			// This prefix is not a limiter that the caller can use.
		case err != nil:
			return ratelimit.State{}, err
		case parent.Set && parent.Parent == "":
			s.Parent, s.Config = name[:at], parent.Config
			return s, nil
		}
	}
	return s, nil
}

// Allows returns a human-readable description of a rate limit, such as "100/s, burst 20".
func Allows(c ratelimit.Config) string {
	text := fmt.Sprintf("%s, burst %d", c.Rate, c.Burst)
	if c.Policy == ratelimit.Window {
		text = c.Rate.String() + ", sliding window"
	}
	if c.Slack > 0 {
		text += fmt.Sprintf(", slack %d", c.Slack)
	}
	if c.Shadow {
		text += ", shadow mode"
	}
	return text
}
