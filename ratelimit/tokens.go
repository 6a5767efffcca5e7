package ratelimit

import (
	"sync"
	"sync/atomic"
	"time"
)

// tokens holds the unspent tokens that this process has leased for a key. They expire here before other processes
// consider the lease expired. No method contacts the store or waits for it.
//
// Allow spends free tokens. A Reservation's tokens are set aside as reserved, because it can still be canceled.
type tokens struct {
	free          atomic.Int64 // available to any call
	expiresAt     atomic.Int64 // the moment at which all tokens expire; written before tokens are added
	expiresAtWall atomic.Int64 // the same as a Unix time, in case the machine is suspended
	spentAt       atomic.Int64 // the moment of the last spend, to within spentAtResolution
	hasWaiters    atomic.Bool  // waiters are queued, and take priority

	mu         sync.Mutex
	reserved   int64  // set aside for reservations
	charged    int64  // free or reserved tokens that the record already counts as spent; used last
	returning  int64  // to be returned by the next write
	generation uint64 // incremented whenever all tokens are invalidated
}

const spentAtResolution = int64(time.Millisecond)

// spend takes n free tokens. It is the fast path: no lock, no allocation and no request. It returns the number of
// tokens left and the current moment, measured from start.
func (t *tokens) spend(n int64, start time.Time) (left, now int64, ok bool) {
	for {
		expiresAt := t.expiresAt.Load() // load before free, so that the tokens taken are valid at least this long
		have := t.free.Load()
		if have < n || t.hasWaiters.Load() {
			return have, int64(time.Since(start)), false
		}
		clock := time.Now()
		now := int64(clock.Sub(start))
		if now-t.spentAt.Load() > spentAtResolution {
			t.spentAt.Store(now) // store before free changes: report derives spending from both
		}
		if !t.free.CompareAndSwap(have, have-n) {
			continue
		}
		if now < expiresAt && clock.UnixNano() < t.expiresAtWall.Load() {
			return have - n, now, true
		}
		t.expire(now)
	}
}

// expire drops all tokens if they have expired.
func (t *tokens) expire(now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked(now)
}

func (t *tokens) expireLocked(now int64) {
	if now >= t.expiresAt.Load() || time.Now().UnixNano() >= t.expiresAtWall.Load() {
		t.dropLocked()
	}
}

// drop discards all tokens, because other processes have already expired the lease.
func (t *tokens) drop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropLocked()
}

func (t *tokens) dropLocked() {
	t.free.Store(0)
	t.reserved, t.returning, t.charged = 0, 0, 0
	t.generation++
}

// reserve sets n free tokens aside for a reservation. They remain valid until the generation changes.
func (t *tokens) reserve(n int64) (generation uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		have := t.free.Load()
		if have < n {
			return 0, false
		}
		if t.free.CompareAndSwap(have, have-n) {
			t.reserved += n
			return t.generation, true
		}
	}
}

// spendReserved spends n reserved tokens. It reports false if they are no longer valid.
func (t *tokens) spendReserved(n int64, generation uint64, now int64) (ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked(now)
	if generation != t.generation {
		return false
	}
	t.reserved -= n
	t.spentAt.Store(max(t.spentAt.Load(), now))
	return true
}

// unreserve frees n reserved tokens, if they are still valid.
func (t *tokens) unreserve(n int64, generation uint64, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked(now)
	if generation == t.generation {
		t.reserved -= n
		t.free.Add(n)
	}
}

func (t *tokens) hasReserved() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reserved > 0
}

// trim marks the free tokens beyond n to be returned by the next write.
func (t *tokens) trim(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trimLocked(n)
}

func (t *tokens) trimLocked(n int64) {
	t.charged = min(t.charged, t.free.Load()+t.reserved)
	for {
		have := t.free.Load()
		if have <= n {
			return
		}
		if t.free.CompareAndSwap(have, n) {
			charged := min(t.charged, have-n)
			t.charged -= charged
			t.returning += have - n - charged
			return
		}
	}
}

// returnAll marks all tokens, including reserved ones, to be returned by the next write.
func (t *tokens) returnAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trimLocked(0)
	t.returning += max(t.reserved-t.charged, 0)
	t.reserved, t.charged = 0, 0
	t.generation++
}

// report returns the values for the next write: the numbers of tokens kept and returned, and an upper bound on the
// moment of the last spend.
func (t *tokens) report(now int64) (unspent, returned, spentAt int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	have := t.free.Load() + t.reserved
	t.charged = min(t.charged, have)
	return have - t.charged, t.returning, min(t.spentAt.Load()+spentAtResolution, now)
}

// confirmReturned records that a write has returned n tokens.
func (t *tokens) confirmReturned(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.returning -= min(n, t.returning)
}

// add adds n granted tokens and extends the expiry of all tokens. charged reports whether the record already counts the
// new tokens as spent.
func (t *tokens) add(n, expiresAt, expiresAtWall int64, charged bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expiresAt.Store(expiresAt)
	t.expiresAtWall.Store(expiresAtWall)
	if charged {
		t.charged += n
	}
	t.free.Add(n)
}
