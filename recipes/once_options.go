package recipes

import (
	"cmp"
	"fmt"
	"time"
)

const (
	defaultRetention = 24 * time.Hour
	minRetention     = time.Second // also rejects a number without a unit
	maxRetention     = 100 * 365 * 24 * time.Hour

	// The defaults of OnceOptions.MaxKeys.
	defaultMaxKeys         = 200_000
	defaultDatabaseMaxKeys = 2_000_000
)

// OnceOptions configures a [Once]. A nil *OnceOptions selects the defaults. All users of a name should set the same values.
type OnceOptions struct {
	// Retention is how long a result is kept after it was recorded, from one second to 100 years. It defaults to 24 hours, and
	// must exceed the time for which callers retry. A higher value also applies to existing results once all clients use
	// it, and a lower value only to new ones.
	//
	// The store measures it, so a wrong clock on a client cannot shorten it. On etcd, a result can last a tenth and a few
	// seconds longer, plus any idle period in which etcd restarts or elects a leader.
	Retention time.Duration
	// MaxKeys is the number of results at which new keys are refused with [ErrFull]. At 90% of it, the client warns, and
	// package problems reports the Once. Expired results count until they are deleted, so allow for 1.25 × key rate × Retention,
	// or 1.4 × on etcd. It defaults to 2,000,000 on SQL databases and Redis, and to 200,000 on other stores. Concurrent clients
	// can each exceed it by about 64 keys or 1%, whichever is more.
	MaxKeys int
}

// A onceConfig is the name and the effective options of a Once.
type onceConfig struct {
	name      string
	retention time.Duration
	maxKeys   int
}

func (o *OnceOptions) resolve(c *Client, name string) (onceConfig, error) {
	if o == nil {
		o = &OnceOptions{}
	}
	config := onceConfig{name: name, retention: cmp.Or(o.Retention, defaultRetention), maxKeys: cmp.Or(o.MaxKeys, defaultMaxKeys)}
	if c.bridge != nil {
		config.maxKeys = cmp.Or(o.MaxKeys, defaultDatabaseMaxKeys)
	}
	switch {
	case config.maxKeys < 0:
		return config, &InvalidError{Field: "OnceOptions.MaxKeys", Problem: "must not be negative"}
	case config.retention < minRetention || config.retention > maxRetention:
		return config, &InvalidError{Field: "OnceOptions.Retention", Problem: fmt.Sprintf("must be between one second and 100 years, not %v", o.Retention)}
	}
	return config, validateName(name)
}
