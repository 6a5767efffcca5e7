package ratelimit

import (
	"fmt"
	"time"
)

const (
	defaultTimeout = 250 * time.Millisecond
	defaultMaxKeys = 10_000
)

// Unavailable is the policy for decisions while the store is unreachable and the process has no leased tokens left.
type Unavailable int

// The policies for an unreachable store.
const (
	// FailClosed refuses every request.
	FailClosed Unavailable = iota + 1
	// FailOpen admits every request.
	FailOpen
	// Decay admits requests at the process's last share of the rate, which moves toward an equal share over about ten
	// seconds. A process that has never reached the store refuses.
	Decay
)

// Former names of the policies.
const (
	// Closed is FailClosed.
	//
	// Deprecated: use FailClosed.
	Closed Unavailable = FailClosed
	// Open is FailOpen.
	//
	// Deprecated: use FailOpen.
	Open Unavailable = FailOpen
)

// Options configure a Limiter. A nil *Options selects all defaults.
type Options struct {
	// Config is stored by the first process that uses the limiter. After that the stored configuration applies, and
	// OnChange reports a difference. Without a Rate, a configuration must already be stored, or decisions return ErrUnset.
	Config Config
	// OnUnavailable decides requests while the store is unreachable. Defaults to FailClosed.
	OnUnavailable Unavailable
	// Timeout is how long a decision waits for a store that does not respond: 1 ms to 1 minute. After a timeout,
	// decisions on that key are immediate until the store responds again, or until the key has been idle for two seconds.
	// A decision that keeps losing write conflicts retries for up to 20 times as long. Defaults to 250 ms.
	Timeout time.Duration
	// MaxKeys is the number of keys that a Limiter keeps in memory: 1 to 10^6. Beyond it, the least recently used keys
	// are evicted and their tokens returned. Defaults to 10,000.
	MaxKeys int
	// Strict makes the process ignore wall clocks and count only time that it has observed itself. If all processes are
	// strict, no clock error can add tokens. The price is the lower bound: a key whose requests are sparse and spread over
	// several processes refills too slowly.
	Strict bool
	// Clock replaces the wall clock. Defaults to time.Now.
	//
	// Deprecated: leave it nil.
	Clock func() time.Time
	// OnChange is called when the stored configuration is first seen to differ from Config, and on every later change.
	// Log it, to notice a limit that was changed in the program but not in the store. key is "" for the limiter's own
	// configuration, which is reported even if only keys are used. Calls are sequential, on a goroutine that Close waits
	// for: OnChange may use the limiter but must not close it.
	OnChange func(key string, c Config)
}

func (o *Options) complete() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	opts.OnUnavailable = orDefault(opts.OnUnavailable, FailClosed)
	opts.Timeout = orDefault(opts.Timeout, defaultTimeout)
	opts.MaxKeys = orDefault(opts.MaxKeys, defaultMaxKeys)
	switch {
	case opts.OnUnavailable < FailClosed || opts.OnUnavailable > Decay:
		return opts, invalid("Options.OnUnavailable", fmt.Sprintf("is %d; must be FailClosed, FailOpen or Decay", opts.OnUnavailable))
	case opts.Timeout < time.Millisecond || opts.Timeout > time.Minute:
		return opts, invalid("Options.Timeout", fmt.Sprintf("is %v; must be between 1ms and 1m", opts.Timeout))
	case opts.MaxKeys < 1 || opts.MaxKeys > 1_000_000:
		return opts, invalid("Options.MaxKeys", fmt.Sprintf("is %d; must be between 1 and 10^6", opts.MaxKeys))
	}
	if opts.Config.Rate == (Rate{}) {
		if opts.Config != (Config{}) {
			return opts, invalid("Config.Rate", "is missing")
		}
		return opts, nil
	}
	var err error
	opts.Config, err = opts.Config.complete()
	return opts, err
}
