package ratelimit

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrUnset is returned instead of a decision if no configuration is stored for a limiter and [Options] does
// not provide one.
var ErrUnset = errors.New("no limit is set")

// A Limiter is one process's handle on a rate limit that all processes share. Create one with [New], and
// call [Limiter.Close] to return its unspent tokens. It sends no requests until it is used, and is safe for
// concurrent use. Most callers need only [Limiter.Allow] or [Limiter.Wait].
//
// Each key, such as a tenant ID, has its own budget. The key "" is the limiter's own budget. Any other key is
// stored as "name/key". If that name is in use as a limiter, or as a key of a limiter with a longer name, the key gets a
// separate budget, but still follows the settings that [Set] has stored for the name.
type Limiter struct {
	client  *recipes.Client
	contact *contact // shared by the client's limiters
	name    string
	opts    Options
	owner   string
	start   time.Time        // the origin of all moments
	wall    func() time.Time // overrides the wall clock if not nil
	trace   *tracer          // nil if tracing is off

	keysExpire bool // see expiry.go

	storeOffset atomic.Int64 // the store's Unix time minus the moment; 0 if unknown
	configUntil atomic.Int64 // the moment until which base's view has a recent configuration
	keysExist   atomic.Bool  // the last unfamiliar key was already stored, so the next one probably is too

	warnedDenied   atomic.Bool // see shadowAdmits
	warnedUnlisted atomic.Bool // see flushRefused

	base     *bucket  // the bucket of the key ""
	buckets  sync.Map // key → *bucket, excluding base
	proposer proposer
	cleaner  cleaner // deletes the records of idle keys

	newKeyRounds chan struct{} // a semaphore; see maxNewKeyRounds

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	tasks  lifetime.Group // closed under mu

	mu          sync.Mutex
	byLastUse   timeHeap[*bucket] // the entries of buckets, by a lower bound on their last use
	activated   []*bucket         // the buckets that have become active since maintain last checked
	maintaining bool              // the maintain goroutine is running
	notified    chan struct{}     // closed when the latest OnChange call returns; nil before the first

	closeDone chan struct{} // closed when closeErr is set
	closeErr  error
}

// New returns the limiter with the given name, which must be 1 to 440 bytes long and otherwise follows the
// rules of [recipes.Client.Mutex]. It sends no requests. It returns [recipes.ErrInvalid] if the name or an
// option is invalid.
func New(c *recipes.Client, name string, opts *Options) (*Limiter, error) {
	o, err := opts.withDefaults()
	if err == nil {
		err = checkName(name)
	}
	if err != nil {
		return nil, fmt.Errorf("limiter %q: %w", name, err)
	}
	l := &Limiter{client: c, name: name, opts: o, owner: c.Owner().String(), start: time.Now(), wall: o.Clock, closeDone: make(chan struct{})}
	l.trace, l.contact = newTracer(c, name), contactOf(c)
	l.cleaner.l, l.newKeyRounds = l, make(chan struct{}, maxNewKeyRounds)
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.base, err = l.newBucket("")
	if err != nil {
		return nil, err
	}
	l.keysExpire = l.base.syncer.replica.reg.Expires()
	return l, nil
}

// Name returns the name of the limiter.
func (l *Limiter) Name() string { return l.name }

// now returns the current moment: the nanoseconds since l.start on the monotonic clock.
func (l *Limiter) now() int64 { return int64(time.Since(l.start)) }

const (
	// hashPrefix marks a key that was replaced by its hash.
	hashPrefix = "sha256:"
	// maxNameLen is the maximum length of a limiter's name, in bytes. It leaves room for a hashed key.
	maxNameLen = driver.MaxName - len("/"+hashPrefix) - 2*sha256.Size
)

// checkName rejects a name that is too long to be combined with every key.
func checkName(name string) error {
	if len(name) > maxNameLen {
		return invalid("name", fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxNameLen))
	}
	return nil
}

// registerName returns the name of the register that stores a key's budget. Keys may be untrusted input, so a key that
// is not valid in a name is replaced by its hash.
func registerName(name, key string) string {
	if key == "" {
		return name
	}
	if len(name)+1+len(key) > driver.MaxName || !utf8.ValidString(key) || slices.ContainsFunc([]rune(key), unicode.IsControl) {
		return hashedName(name, key)
	}
	return name + "/" + key
}

func hashedName(name, key string) string {
	sum := sha256.Sum256([]byte(key))
	return name + "/" + hashPrefix + hex.EncodeToString(sum[:])
}

func openRegister(c *recipes.Client, name string) (*recipes.Register[record], error) {
	r, err := recipes.NewRegisterIn[record](c, driver.SpaceRate, name)
	if err != nil {
		return nil, fmt.Errorf("limiter: %w", err)
	}
	return r, nil
}

// Close returns unspent tokens to the backend and stops the limiter's background work. Blocked calls return
// [recipes.ErrClosed].
//
// Close handles several keys at a time. Each is subject to [Options.Timeout], and ctx limits the total time.
// If some tokens cannot be returned, Close returns [recipes.ErrUnavailable], and those tokens expire with
// their lease. Later calls wait for the first call and return its result, or their own context's error. If Options.Config
// has not replaced the stored configuration yet, Close waits up to a second for that.
//
// Keys that the limiter has not deleted yet remain in the backend, except on Redis, where they expire; see [Prune].
func (l *Limiter) Close(ctx context.Context) error {
	l.mu.Lock()
	first := !l.tasks.Closed()
	l.tasks.Close()
	l.mu.Unlock()
	if first {
		l.closeErr = l.close(ctx)
		close(l.closeDone)
		return l.closeErr
	}
	select {
	case <-l.closeDone:
		return l.closeErr
	case <-ctx.Done():
		return fmt.Errorf("limiter %q: close: %w", l.name, context.Cause(ctx))
	}
}

func (l *Limiter) close(ctx context.Context) error {
	down := l.outage() != nil
	l.cancel()
	l.tasks.Stop()
	all := l.allBuckets()
	for _, b := range all {
		b.close()
	}
	if err := l.releaseBuckets(ctx, all, down); err != nil {
		return fmt.Errorf("limiter %q: return unspent tokens: %w", l.name, err)
	}
	if down {
		return nil
	}
	l.flushRefused(ctx, slices.DeleteFunc(all, func(b *bucket) bool { return b.rounds.storeDown.Load() }))
	l.awaitAgreement(ctx)
	return nil
}

// closeConcurrency is the number of keys that Close releases concurrently.
const closeConcurrency = 16

// releaseBuckets returns the leases and writes the counters of closed buckets. It fails only if a lease was not
// returned. After many consecutive failures it stops trying, because each key would wait for its own timeout. That timeout
// is brief after a failure, or if the store is known to be down.
func (l *Limiter) releaseBuckets(ctx context.Context, all []*bucket, down bool) error {
	all = slices.DeleteFunc(slices.Clone(all), func(b *bucket) bool { return !b.hasLease() && !b.hasUnreported() })
	var mu sync.Mutex
	var last, failed error
	failures := 0
	parallel.Each(all, closeConcurrency, func(b *bucket) {
		mu.Lock()
		err, skip := last, failures >= 2*closeConcurrency
		timeout := l.opts.Timeout
		if down || failures > 0 {
			timeout = l.briefTimeout()
		}
		mu.Unlock()
		leased := b.hasLease()
		if !skip {
			err = b.releaseAll(ctx, timeout)
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			failures = 0
			return
		}
		last, failures = err, failures+1
		if leased {
			failed = err
		}
	})
	return failed
}

func (l *Limiter) errClosed() error { return fmt.Errorf("limiter %q: %w", l.name, recipes.ErrClosed) }
