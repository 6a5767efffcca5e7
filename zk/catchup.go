package zk

import (
	"context"
	"errors"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A freshness is how a session's server catches up with the ensemble before a read.
type freshness int

const (
	// asIs sends nothing. The read reflects the session's own writes and all earlier ones.
	asIs freshness = iota
	// synced sends a sync, which is not quite linearizable. The leader answers its own clients' syncs before it has applied all
	// committed writes. Nor does a sync need a quorum, so a deposed leader answers until it steps down.
	synced
	// committed sends a transaction that changes nothing. Even if that fails, its reply proves that a quorum has committed it.
	committed
)

// freshnessOf returns the freshness that a List or Watch needs.
func freshnessOf(scope driver.Scope) freshness {
	switch {
	case scope.Confirm:
		return committed
	case scope.Behind != "":
		return asIs
	}
	return synced
}

var emptyCommit = &gozk.CheckVersionRequest{Path: "/", Version: anyVersion}

// catchUp returns once the session's server has the given freshness.
func (z *zkSession) catchUp(ctx context.Context, f freshness) error {
	switch f {
	case asIs:
		return nil
	case synced:
		return z.sync(ctx)
	}
	_, err := z.multi(ctx, []any{emptyCommit})
	return z.catchUpError(f, err)
}

// catchUpRequest returns the request of catchUp for a pipeline. f must not be asIs.
func (z *zkSession) catchUpRequest(f freshness) *wire.Request {
	if f == committed {
		return wire.Multi([]any{emptyCommit})
	}
	return wire.Sync(z.root)
}

// catchUpError converts the error of a request that catches up. The client need not be allowed to read "/".
func (z *zkSession) catchUpError(f freshness, err error) error {
	if f == committed && (errors.Is(err, gozk.ErrNoAuth) || errors.Is(err, gozk.ErrNoNode)) {
		return nil
	}
	return opError("sync", z.root, err)
}
