package queues

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// retryOptions are the flags of queue take that decide what happens to an item whose command has failed.
type retryOptions struct {
	after, maxAfter time.Duration
	maxAttempts     int
	never, later    exitCodes
}

func (o *retryOptions) addFlags(flags *pflag.FlagSet) {
	flags.DurationVar(&o.after, "retry-after", 30*time.Second, "`DURATION`: delay before a failed item is retried")
	flags.DurationVar(&o.maxAfter, "max-retry-after", 0, "double the delay after each attempt, with jitter, up to this `DURATION` (default: a constant delay)")
	flags.IntVar(&o.maxAttempts, "max-attempts", 10, "`NUMBER` of attempts before an item becomes a dead letter; use the same value for all workers")
	flags.Var(&o.never, "no-retry-on", "comma-separated exit `CODES` that make the item a dead letter immediately")
	flags.Var(&o.later, "retry-later-on", "comma-separated exit `CODES` that postpone the item by --retry-after without using an attempt")
}

func (o *retryOptions) check(isSet func(flag string) bool) error {
	switch {
	case o.after < 0:
		return cmdutil.UsageErrorf("--retry-after must not be negative")
	case o.maxAttempts < 1:
		return cmdutil.UsageErrorf("--max-attempts must be at least 1, not %d", o.maxAttempts)
	case isSet("max-retry-after") && o.after == 0:
		return cmdutil.UsageErrorf("--max-retry-after requires a positive --retry-after")
	case isSet("max-retry-after") && o.maxAfter < o.after:
		return cmdutil.UsageErrorf("--max-retry-after must be at least --retry-after, which is %v", o.after)
	}
	for _, code := range o.never {
		if slices.Contains(o.later, code) {
			return cmdutil.UsageErrorf("exit code %d is in both --no-retry-on and --retry-later-on", code)
		}
	}
	return nil
}

func (o *retryOptions) backoff() func(attempt int) time.Duration {
	if o.maxAfter > 0 {
		return recipes.ExponentialBackoff(o.after, o.maxAfter)
	}
	return func(int) time.Duration { return o.after }
}

// classify returns the handler's result for a command that has failed by itself, without being terminated.
func (o *retryOptions) classify(err error) error {
	switch code := cmdutil.ExitCode(err); {
	case slices.Contains(o.never, code):
		return recipes.NoRetry(err)
	case slices.Contains(o.later, code):
		return uncounted{err, o.after}
	}
	return err
}

// uncounted wraps the error of an attempt that does not count. The item is redelivered after delay.
type uncounted struct {
	error
	delay time.Duration
}

func (e uncounted) Unwrap() []error { return []error{e.error, recipes.RetryLater(e.delay)} }

// exitCodes is the value of a repeatable flag that lists exit codes.
type exitCodes []int

func (c *exitCodes) Type() string   { return "intSlice" }
func (c *exitCodes) String() string { return strings.Trim(fmt.Sprint([]int(*c)), "[]") }

func (c *exitCodes) Set(text string) error {
	words, err := parse.List(text)
	if err == nil && len(words) == 0 {
		return errors.New("specify at least one exit code")
	}
	for _, word := range words {
		code, err := parse.IntBetween(word, 1, 255)
		if err != nil {
			return err
		}
		*c = append(*c, code)
	}
	return err
}
