package recipes

import (
	"cmp"
	"fmt"
	"time"
)

const (
	defaultKeep = 100
	maxKeep     = 1000

	// The defaults of OnceOptions.MaxKeys.
	defaultMaxKeys         = 200_000
	defaultDatabaseMaxKeys = 2_000_000

	minRetention = time.Second // also rejects a number without a unit
	maxRetention = 100 * 365 * 24 * time.Hour
)

// OnceOptions configures a [Once]. All users of a name should set the same values.
type OnceOptions struct {
	// Retention is how long a result is kept after it was recorded, from one second to 100 years. It must exceed the time
	// for which callers retry; 24 hours is common. A higher value also applies to existing results once all clients use
	// it, and a lower value only to new ones.
	//
	// The store measures it, so a wrong clock on a client cannot shorten it. On etcd, a result can last a tenth and a few
	// seconds longer, plus any idle period in which etcd restarts or elects a leader.
	//
	// If Retention is 0, the deprecated Keep applies, which is not safe for idempotency keys.
	Retention time.Duration
	// MaxKeys is the number of results at which new keys are refused with [ErrFull]. The client warns at 90% of it.
	// Expired results count until they are deleted, so allow for 1.25 × key rate × Retention, or 1.4 × on etcd. It requires
	// Retention, and defaults to 2,000,000 on SQL databases and Redis, and to 200,000 on other stores. Concurrent clients can
	// each exceed it by about 64 keys or 1%, whichever is more.
	MaxKeys int

	// Keep is the number of results to retain if Retention is 0. It defaults to 100, and can be at most 1000. The oldest
	// results are evicted, however recent, when there are more than Keep or their total size exceeds 192 KiB. The client
	// warns if it evicts a result of the last 24 hours. Several busy clients may retain up to twice as many, and may keep
	// a key's lock for a second after Do has returned. If Do fails to record a result, the next caller may run the
	// operation again.
	//
	// Deprecated: Set Retention instead. Recorded results carry over.
	Keep int
}

// A onceConfig is the name and the effective options of a Once.
type onceConfig struct {
	name      string
	retention time.Duration // 0 for retention by count
	maxKeys   int
	keep      int
}

func (o *OnceOptions) resolve(c *Client, name string) (onceConfig, error) {
	if o == nil {
		o = &OnceOptions{}
	}
	invalid := func(field, format string, args ...any) (onceConfig, error) {
		return onceConfig{}, &InvalidError{Field: field, Problem: fmt.Sprintf(format, args...)}
	}
	switch {
	case o.Keep < 0 || o.Keep > maxKeep:
		return invalid("OnceOptions.Keep", "must be between 1 and %d, not %d", maxKeep, o.Keep)
	case o.MaxKeys < 0:
		return invalid("OnceOptions.MaxKeys", "must not be negative")
	case o.Retention == 0 && o.MaxKeys != 0:
		return invalid("OnceOptions.MaxKeys", "requires Retention")
	case o.Retention == 0:
		return onceConfig{name: name, keep: cmp.Or(o.Keep, defaultKeep)}, validateName(name)
	case o.Keep != 0:
		return invalid("OnceOptions.Keep", "cannot be combined with Retention; remove it")
	case o.Retention < minRetention || o.Retention > maxRetention:
		return invalid("OnceOptions.Retention", "must be between one second and 100 years, not %v", o.Retention)
	case len(name) > maxRecordsName:
		return invalid("name", "is %d bytes long; the maximum is %d", len(name), maxRecordsName)
	}
	maxKeys := defaultMaxKeys
	if c.bridge != nil {
		maxKeys = defaultDatabaseMaxKeys
	}
	return onceConfig{name: name, retention: o.Retention, maxKeys: cmp.Or(o.MaxKeys, maxKeys), keep: maxKeep}, validateName(name)
}
