package ratelimit

import (
	"fmt"
	"time"
)

// DefaultTimeout is the default of [Options.Timeout]. It covers a leader election on etcd.
const DefaultTimeout = 2500 * time.Millisecond

const (
	// maxBriefTimeout is more than a healthy store takes to answer.
	maxBriefTimeout = 250 * time.Millisecond

	defaultMaxKeys     = 10_000
	defaultMaxIdleKeys = 500_000
)

// Unavailable is the policy for decisions while the backend is unreachable and the process has no leased tokens
// left.
type Unavailable int

// The policies for an unreachable backend.
const (
	// FailClosed rejects every request.
	FailClosed Unavailable = iota + 1
	// FailOpen admits every request.
	FailOpen
	// Decay admits requests at the process's most recent share of the rate. Over about ten seconds, that share
	// moves toward an equal split among the processes. A process that has never reached the backend rejects
	// every request.
	Decay
)

// Former names of the policies.
const (
	// Closed is the former name of [FailClosed].
	//
	// Deprecated: Use [FailClosed] instead.
	Closed Unavailable = FailClosed
	// Open is the former name of [FailOpen].
	//
	// Deprecated: Use [FailOpen] instead.
	Open Unavailable = FailOpen
)

// Options configure a [Limiter]. A nil *Options selects all defaults.
type Options struct {
	// Config is the limit, which the limiter stores in the backend. Only an operator's configuration overrides it; see [Set].
	// If the processes that are using the limiter disagree, the lowest rate applies, and then the lowest burst. A stricter Config
	// takes effect at once, and any other within about six seconds. If Config has no Rate, a configuration must already be
	// stored; otherwise, calls return ErrUnset.
	Config Config
	// OnUnavailable determines whether requests are admitted while the backend is unreachable. Defaults to
	// FailClosed. To start a process during an outage, also set [recipes.ClientOptions].AllowUnavailable.
	OnUnavailable Unavailable
	// Timeout is how long decisions wait for an unresponsive backend, from 1 ms to 1 minute. Once the client's limiters
	// have had no reply for that long, decisions for all keys are immediate until the backend responds again. A call
	// whose context has a deadline waits for only half of its time, but at least 250 ms. A decision whose writes keep conflicting
	// with those of other processes retries for at least 5 seconds. Defaults to [DefaultTimeout].
	Timeout time.Duration
	// MaxKeys is the maximum number of keys that a Limiter keeps in memory, from 1 to 10^6. When there are more,
	// it evicts the least recently used keys and returns their tokens. Defaults to 10,000.
	MaxKeys int
	// MaxIdleKeys is the maximum number of idle keys that a Limiter leaves in the backend, from 1 to 10^7. The
	// Limiter deletes an idle key once its budget is full again, and needs about 500 bytes per key until then. At the
	// limit, calls for keys that are not stored return [recipes.ErrFull], or are admitted as Degraded if OnUnavailable
	// is FailOpen. Defaults to 500,000.
	MaxIdleKeys int
	// Strict makes the process ignore wall clocks and count only time that it has observed itself. If all
	// processes are strict, no clock error can add tokens. In exchange, the lower bound in the package
	// documentation does not apply: a key whose requests are sparse and spread over several processes refills
	// too slowly. A new key also costs one more read.
	Strict bool
	// Clock replaces the wall clock. Defaults to time.Now.
	//
	// Deprecated: Leave Clock nil.
	Clock func() time.Time
	// OnChange is called when the stored configuration is first seen to differ from Config, and on every later
	// change. key is "" for the limiter's own configuration, which is reported even if the program uses only
	// other keys. By default, the limiter logs a warning, once per change, if an operator's configuration
	// overrides Config; see [recipes.Trace].Warned.
	//
	// Calls are sequential, on a goroutine that Close waits for. OnChange may therefore use the limiter, but
	// must not close it.
	OnChange func(key string, c Config)
}

func (o *Options) withDefaults() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	opts.OnUnavailable = orDefault(opts.OnUnavailable, FailClosed)
	opts.Timeout = orDefault(opts.Timeout, DefaultTimeout)
	opts.MaxKeys = orDefault(opts.MaxKeys, defaultMaxKeys)
	opts.MaxIdleKeys = orDefault(opts.MaxIdleKeys, defaultMaxIdleKeys)
	switch {
	case opts.OnUnavailable < FailClosed || opts.OnUnavailable > Decay:
		return opts, invalid("Options.OnUnavailable", fmt.Sprintf("is %d; must be FailClosed, FailOpen or Decay", opts.OnUnavailable))
	case opts.Timeout < time.Millisecond || opts.Timeout > time.Minute:
		return opts, invalid("Options.Timeout", fmt.Sprintf("is %v; must be between 1ms and 1m", opts.Timeout))
	case opts.MaxKeys < 1 || opts.MaxKeys > 1_000_000:
		return opts, invalid("Options.MaxKeys", fmt.Sprintf("is %d; must be between 1 and 10^6", opts.MaxKeys))
	case opts.MaxIdleKeys < 1 || opts.MaxIdleKeys > 10_000_000:
		return opts, invalid("Options.MaxIdleKeys", fmt.Sprintf("is %d; must be between 1 and 10^7", opts.MaxIdleKeys))
	}
	if opts.Config.Rate == (Rate{}) {
		if opts.Config != (Config{}) {
			return opts, invalid("Config.Rate", "is missing")
		}
		return opts, nil
	}
	var err error
	opts.Config, err = opts.Config.withDefaults()
	return opts, err
}
