package sqldb

import (
	"cmp"
	"context"
	"database/sql"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// Connections are scarce on a server that lockctl shares with an application. A pool from Dial grows only while requests
// keep overlapping, and shrinks to one connection soon afterward.

const (
	// maxConns is the default size of a pool. Requests are short, so a few connections are enough. One of them is reserved
	// for renewals.
	maxConns = 5
	// shrinkDelay is how long a pool keeps its spare connections after requests have last overlapped.
	shrinkDelay = 2 * time.Second
	// maxPauses is how many milliseconds per second requests may wait for the only connection instead of opening another.
	maxPauses = 20
)

// Bound limits db to 5 connections. The Dial functions call it on the pools that they open.
func Bound(db *sql.DB) {
	db.SetMaxOpenConns(maxConns)
	db.SetMaxIdleConns(maxConns)
	db.SetConnMaxIdleTime(time.Minute)
}

// A poolSizer adapts a pool of network connections that a Store owns. A nil poolSizer does nothing.
type poolSizer struct {
	db   *sql.DB
	size int

	mu     sync.Mutex
	shrink *time.Timer // nil unless it is pending
	second time.Time   // when pauses was last reset
	pauses int
}

func newPoolSizer(db *sql.DB, o *Options) *poolSizer {
	p := &poolSizer{db: db, size: cmp.Or(o.MaxConns, db.Stats().MaxOpenConnections, maxConns)}
	db.SetMaxOpenConns(p.size)
	db.SetMaxIdleConns(p.size)
	return p
}

// awaitIdle waits briefly if the only connection is busy, so that a poll that coincides with a renewal needs no login.
func (p *poolSizer) awaitIdle(ctx context.Context) {
	for p != nil {
		if stats := p.db.Stats(); stats.OpenConnections != 1 || stats.Idle > 0 || !p.mayPause() || retry.Sleep(ctx, time.Millisecond) != nil {
			return
		}
	}
}

func (p *poolSizer) mayPause() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.second) > time.Second {
		p.second, p.pauses = time.Now(), 0
	}
	p.pauses++
	return p.pauses <= maxPauses
}

// scheduleShrink is called while a request has a connection.
func (p *poolSizer) scheduleShrink() {
	if p == nil {
		return
	}
	stats := p.db.Stats()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case stats.OpenConnections == 1:
	case p.shrink == nil:
		p.shrink = time.AfterFunc(shrinkDelay, func() { p.closeIdle(1) }) // harmless after the pool is closed
	case stats.InUse > 1:
		p.shrink.Reset(shrinkDelay)
	}
}

// closeIdle closes all but keep of the idle connections.
func (p *poolSizer) closeIdle(keep int) {
	if p == nil {
		return
	}
	p.db.SetMaxIdleConns(keep)
	p.db.SetMaxIdleConns(p.size)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shrink = nil
}

// DropIdle closes the idle connections after a renewal has timed out. If the server's host has crashed, they are all
// dead, and each would cost another renewal. It leaves a user's pool alone, because it could not restore the pool's limit.
// It is intended for the subpackages.
func (s *Store) DropIdle() { s.sizer.closeIdle(0) }
