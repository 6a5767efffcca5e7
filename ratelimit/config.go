package ratelimit

import (
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// The bounds of a Config.
const (
	maxTokens = 1_000_000_000_000
	minPer    = time.Millisecond
	maxPer    = 366 * 24 * time.Hour

	defaultPeriod = time.Second
	minPeriod     = 10 * time.Millisecond
	maxPeriod     = 10 * time.Second
)

// A Rate is a number of tokens per interval. Both are integers, so no rounding error accumulates over time.
type Rate struct {
	Tokens int64         `json:"tokens"` // 1 to 10^12
	Per    time.Duration `json:"per"`    // 1 ms to 366 days
}

// PerSecond returns a rate of n tokens per second.
func PerSecond(n int64) Rate { return Rate{n, time.Second} }

// maxRateLen is the maximum length of ParseRate's input, in bytes.
const maxRateLen = 100

// ParseRate parses a rate such as "100/s", "5/10m" or "1000/1h30m". It also accepts days, weeks and unit names, as in
// "1000/1d", "100/15min" and "5 per hour". It returns [recipes.ErrInvalid] if the rate is malformed or out of range.
func ParseRate(text string) (Rate, error) {
	bad := func(problem string) (Rate, error) {
		return Rate{}, &recipes.InvalidError{Field: "rate", Problem: fmt.Sprintf("%q %s", text, problem)}
	}
	if len(text) > maxRateLen {
		return Rate{}, invalid("rate", fmt.Sprintf("is %d bytes long; the maximum is %d", len(text), maxRateLen))
	}
	tokens, per, ok := strings.Cut(strings.Replace(text, " per ", "/", 1), "/")
	if !ok {
		return bad(`must have the form "100/s" or "5/10m"`)
	}
	n, err := parse.Int64(tokens)
	if err != nil {
		return bad("must start with a whole number of tokens: " + err.Error())
	}
	d, err := parse.Duration(per)
	if first, _ := utf8.DecodeRuneInString(strings.TrimSpace(per)); err != nil && unicode.IsLetter(first) {
		d, err = parse.Duration("1" + per)
	}
	if err != nil {
		return bad("must end with a time unit or duration: " + err.Error())
	}
	r := Rate{n, d}
	if problem := r.problem(); problem != "" {
		return bad(problem)
	}
	return r, nil
}

// String returns the rate in the format that [ParseRate] accepts.
func (r Rate) String() string {
	per := parse.FormatDuration(r.Per)
	switch r.Per {
	case time.Millisecond, time.Second, time.Minute, time.Hour:
		per = per[1:]
	}
	return strconv.FormatInt(r.Tokens, 10) + "/" + per
}

// problem describes why the rate is out of range, or returns "" if it is valid.
func (r Rate) problem() string {
	switch {
	case r.Tokens < 1 || r.Tokens > maxTokens:
		return fmt.Sprintf("has %d tokens; must have between 1 and 10^12", r.Tokens)
	case r.Per < minPer || r.Per > maxPer:
		return fmt.Sprintf("has an interval of %v; must be between 1ms and 366 days", r.Per)
	}
	return ""
}

// tokensIn returns the number of whole tokens that accrue in d nanoseconds, and the remaining fraction of a token. part
// is the fraction carried over from before. Fractions are in units of 1/Per.
func (r Rate) tokensIn(d, part int64) (tokens, rest int64) {
	if d <= 0 {
		return 0, part
	}
	hi, lo := bits.Mul64(uint64(r.Tokens), uint64(d))
	lo, carry := bits.Add64(lo, uint64(part), 0)
	hi += carry
	if hi >= uint64(r.Per) {
		return math.MaxInt64, 0
	}
	quo, rem := bits.Div64(hi, lo, uint64(r.Per))
	if quo > math.MaxInt64 {
		return math.MaxInt64, 0
	}
	return int64(quo), int64(rem)
}

// durationFor returns the time it takes to accrue n tokens, rounded up.
func (r Rate) durationFor(n int64) time.Duration {
	if n <= 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(n), uint64(r.Per))
	if hi >= uint64(r.Tokens) {
		return math.MaxInt64
	}
	quo, rem := bits.Div64(hi, lo, uint64(r.Tokens))
	if quo >= math.MaxInt64 {
		return math.MaxInt64
	}
	if rem > 0 {
		quo++
	}
	return time.Duration(quo)
}

// perSecond returns the approximate rate in tokens per second. Use it only for estimates.
func (r Rate) perSecond() float64 { return float64(r.Tokens) / r.Per.Seconds() }

// A Policy selects the rate-limiting algorithm.
type Policy string

// The rate-limiting algorithms.
const (
	// Bucket is a token bucket: it refills at the rate and holds up to Burst tokens. In an interval of length
	// w it admits up to Burst + Rate·w tokens, so the burst comes on top of the rate. For example, 17 per 30
	// seconds with a burst of 17 can admit 34 within 30 seconds. To never exceed 17 in any 30 seconds, use
	// Window.
	Bucket Policy = "bucket"
	// Window is a sliding window: it admits up to Rate.Tokens in any interval of length Rate.Per, and has no burst.
	// In Leased mode, a busy key's tokens stay in the window for about one Period longer than necessary.
	Window Policy = "window"
)

// A Mode determines where decisions are made.
type Mode string

// The modes.
const (
	// Leased mode decides requests for busy keys in memory, using tokens that each process leases in advance.
	// Requests for other keys go to the backend.
	Leased Mode = "leased"
	// Exact mode sends every request to the backend. Concurrent calls in one process share a commit.
	Exact Mode = "exact"
)

// A Config defines a rate limit. It is kept in the backend and shared by all processes.
type Config struct {
	// Rate is the sustained rate.
	Rate Rate `json:"rate"`
	// Burst is the size of the bucket, and thus the number of tokens that can be spent at once, from 1 to
	// 10^12. It must be 0 with the Window policy. Defaults to one second's worth of tokens, but at least 1.
	//
	// Set it explicitly for low rates. At 5 per minute, the default burst of 1 rejects a second call that
	// comes within 12 seconds of the first.
	Burst int64 `json:"burst,omitempty"`
	// Slack is the number of tokens by which the limit may be exceeded, in exchange for fewer commits. With
	// slack, a bucket admits up to Burst + Rate·w + Slack tokens in an interval of length w, and a window
	// admits up to Rate.Tokens + Slack.
	//
	// Tokens that a process has leased take up room in the bucket until the process reports them as spent,
	// so a small burst forces small leases and frequent commits. Slack provides extra room for leased tokens.
	// Defaults to 0, so the limit is never exceeded. See "Burst, slack and period" in the package documentation.
	Slack int64 `json:"slack,omitempty"`
	// Policy is the algorithm. Defaults to Bucket.
	Policy Policy `json:"policy,omitempty"`
	// Mode determines where decisions are made. Defaults to Leased.
	Mode Mode `json:"mode,omitempty"`
	// Period is how far ahead a process leases tokens, from 10 ms to 10 seconds. The effective period is
	// shorter if Burst + Slack is less than three periods' worth of tokens. Defaults to 1 second.
	Period time.Duration `json:"period,omitempty"`
	// Shadow admits every request, so that a limit can be tried before it is enforced. A request that would have been
	// rejected, or would have had to wait, spends no tokens, and is counted separately; see [Decision.ShadowDenied].
	// Processes of v0.1.0 and earlier enforce the limit regardless. Defaults to false.
	Shadow bool `json:"shadow,omitempty"`
}

// WithRate returns c with another rate. A burst that equals the default for the old rate becomes the default for the new
// one, and any other burst is kept.
func (c Config) WithRate(r Rate) Config {
	if r != c.Rate && c.Burst == (Config{Rate: c.Rate}).Limit() {
		c.Burst = 0
	}
	c.Rate = r
	return c
}

// Validate returns [recipes.ErrInvalid] if a field is out of range.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

// withDefaults fills in the defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if problem := c.Rate.problem(); problem != "" {
		return c, invalid("Config.Rate", problem)
	}
	c.Policy, c.Mode = orDefault(c.Policy, Bucket), orDefault(c.Mode, Leased)
	c.Period = orDefault(c.Period, defaultPeriod)
	switch {
	case c.Policy == Window && c.Burst != 0:
		return c, invalid("Config.Burst", "applies only to a token bucket, not to a sliding window")
	case c.Policy == Bucket && c.Burst == 0:
		c.Burst = c.Limit()
	}
	switch {
	case c.Policy != Bucket && c.Policy != Window:
		return c, invalid("Config.Policy", fmt.Sprintf("is %q; must be bucket or window", c.Policy))
	case c.Mode != Leased && c.Mode != Exact:
		return c, invalid("Config.Mode", fmt.Sprintf("is %q; must be leased or exact", c.Mode))
	case c.Burst < 0 || c.Burst > maxTokens:
		return c, invalid("Config.Burst", fmt.Sprintf("is %d; must be between 1 and 10^12", c.Burst))
	case c.Slack < 0 || c.Slack > maxTokens:
		return c, invalid("Config.Slack", fmt.Sprintf("is %d; must be between 0 and 10^12", c.Slack))
	case c.Period < minPeriod || c.Period > maxPeriod:
		return c, invalid("Config.Period", fmt.Sprintf("is %v; must be between %v and %v", c.Period, minPeriod, maxPeriod))
	}
	return c, nil
}

// Limit returns the limiter's capacity, which is the maximum number of tokens available at once: the burst (or
// its default) for a bucket, and Rate.Tokens for a window.
func (c Config) Limit() int64 {
	switch {
	case c.Policy == Window:
		return c.Rate.Tokens
	case c.Burst == 0 && c.Rate.Per > 0:
		return min(max(1, int64(c.Rate.perSecond())), maxTokens)
	}
	return c.Burst
}

// capacity returns the upper bound on the sum of free and leased tokens.
func (c Config) capacity() int64 { return c.Limit() + c.Slack }

// minInterval is the lower bound on the effective period and on a waiter's polling interval: about one round trip.
const minInterval = 5 * time.Millisecond

// period returns the effective period. Leased tokens occupy the bucket until they are reported as spent, so the period
// is shortened until one period's tokens fit in a third of the capacity.
func (c Config) period() time.Duration {
	fits := float64(c.capacity()) / (3 * c.Rate.perSecond()) * float64(time.Second)
	if fits >= float64(c.Period) {
		return c.Period
	}
	return max(time.Duration(fits), minInterval)
}

// leaseTTL returns how long leased tokens remain valid. Expiry is safe because the process stops spending them 5% early by
// its own clock, whereas other processes drop the lease only after logical time has passed its end.
func (c Config) leaseTTL() time.Duration { return max(3*c.period(), time.Second) }

func invalid(field, problem string) error {
	return &recipes.InvalidError{Field: field, Problem: problem}
}

func orDefault[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}
