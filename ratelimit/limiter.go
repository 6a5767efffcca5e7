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
// stored as a separate limiter named "name/key".
type Limiter struct {
	client *recipes.Client
	name   string
	opts   Options
	who    string
	start  time.Time        // moments are counted from here
	wall   func() time.Time // replaces the wall clock; nil for the system's
	trace  *tracer          // nil for none

	storeOffset atomic.Int64 // the store's Unix time minus the moment; 0 if unknown

	base    *bucket  // of the key ""
	buckets sync.Map // *bucket by key, without base

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	wg    sync.WaitGroup
	awake atomic.Bool // tend runs

	mu     sync.Mutex
	count  int           // of buckets
	told   chan struct{} // closed when Options.OnChange has returned that was called last; nil before
	closed bool

	over     chan struct{} // closed when closeErr is set
	closeErr error
}

// New returns the limiter with the given name, which must be 1 to 440 bytes long and otherwise follows the
// rules of [recipes.Client.Mutex]. It sends no requests. It returns [recipes.ErrInvalid] if the name or an
// option is invalid.
func New(c *recipes.Client, name string, opts *Options) (*Limiter, error) {
	o, err := opts.complete()
	if err == nil {
		err = checkName(name)
	}
	if err != nil {
		return nil, fmt.Errorf("limiter %q: %w", name, err)
	}
	l := &Limiter{client: c, name: name, opts: o, who: c.Owner().String(), start: time.Now(), wall: o.Clock, over: make(chan struct{})}
	l.trace = newTracer(c, name)
	l.ctx, l.stop = context.WithCancel(context.Background())
	if l.base, err = l.newBucket(""); err != nil {
		return nil, err
	}
	return l, nil
}

// Name returns the name of the limiter.
func (l *Limiter) Name() string { return l.name }

// now is the present moment.
func (l *Limiter) now() int64 { return int64(time.Since(l.start)) }

const (
	// hashed begins what stands for a key that goes by its hash.
	hashed = "sha256:"
	// maxName is the greatest length of a limiter's name, in bytes: behind it there is room for
	// any key.
	maxName = driver.MaxName - len("/"+hashed) - 2*sha256.Size
)

// checkName refuses a name that is too long for a limiter with keys.
func checkName(name string) error {
	if len(name) > maxName {
		return invalid("name", fmt.Sprintf("is %d bytes long; the maximum is %d", len(name), maxName))
	}
	return nil
}

// registerName is where a key's budget is stored. A key that can't be part of a name,
// perhaps because someone sent it, goes by its hash.
func registerName(name, key string) string {
	if key == "" {
		return name
	}
	if len(name)+1+len(key) > driver.MaxName || !utf8.ValidString(key) || slices.ContainsFunc([]rune(key), unicode.IsControl) {
		sum := sha256.Sum256([]byte(key))
		key = hashed + hex.EncodeToString(sum[:])
	}
	return name + "/" + key
}

func register(c *recipes.Client, name string) (*recipes.Register[record], error) {
	r, err := recipes.NewRegisterIn[record](c, driver.SpaceRate, name)
	if err != nil {
		return nil, fmt.Errorf("limiter: %w", err)
	}
	return r, nil
}

// run runs f in a goroutine that Close waits for, unless the limiter is closed.
func (l *Limiter) run(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.launch(f)
}

// launch is run for who has the mutex.
func (l *Limiter) launch(f func()) bool {
	if l.closed {
		return false
	}
	l.wg.Go(f)
	return true
}

// Close returns unspent tokens to the backend and stops the limiter's background work. Blocked calls return
// [recipes.ErrClosed].
//
// Close handles several keys at a time. Each is subject to [Options.Timeout], and ctx limits the total time.
// If some tokens cannot be returned, Close returns [recipes.ErrUnavailable], and those tokens expire with
// their lease. Later calls wait for the first call and return its result, or their own context's error.
func (l *Limiter) Close(ctx context.Context) error {
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	l.mu.Unlock()
	if first {
		l.closeErr = l.close(ctx)
		close(l.over)
		return l.closeErr
	}
	select {
	case <-l.over:
		return l.closeErr
	case <-ctx.Done():
		return fmt.Errorf("limiter %q: close: %w", l.name, context.Cause(ctx))
	}
}

func (l *Limiter) close(ctx context.Context) error {
	l.stop()
	l.wg.Wait()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var failed error
	room := make(chan struct{}, 16)
	for _, b := range l.all() {
		b.end()
		if !b.holds() && !b.unreported() {
			continue
		}
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			if err := b.giveAllBack(ctx); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = err
			}
		})
	}
	wg.Wait()
	if failed != nil {
		return fmt.Errorf("limiter %q: return unspent tokens: %w", l.name, failed)
	}
	l.noteRefused(ctx, slices.DeleteFunc(l.all(), func(b *bucket) bool { return b.rounds.away.Load() }))
	return nil
}

func (l *Limiter) errClosed() error { return fmt.Errorf("limiter %q: %w", l.name, recipes.ErrClosed) }
