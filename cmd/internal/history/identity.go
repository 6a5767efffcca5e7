package history

import (
	"context"
	"net/url"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/record"
)

// Claim returns the names under which to record the backends. Of the backends that share an address, the first one gets the
// history that earlier releases have recorded under it. r may be nil.
//
// If the database is unavailable, Claim returns names that are valid for any outcome, and Follow makes the claims later.
func (r *Recorder) Claim(ctx context.Context, backends []backend.Backend) []string {
	if r != nil {
		r.backends = backends
		if _, names, err := r.claim(ctx); err == nil {
			return names
		}
	}
	var names []string
	for _, b := range backends {
		name := b.Address()
		if b.CanShareAddress() {
			name = record.IdentityName(b.ID())
		}
		names = append(names, name)
	}
	return names
}

// claim opens the database, and claims the addresses of r.backends in order, unless it has already done so.
func (r *Recorder) claim(ctx context.Context) (db *recordurl.Record, names []string, err error) {
	if db, err = r.open(ctx); err != nil {
		return nil, nil, err
	}
	r.claimMu.Lock()
	defer r.claimMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	for _, b := range r.backends[len(r.claimed):] {
		name := b.Address()
		if b.CanShareAddress() {
			name, err = db.Claim(ctx, name, b.ID())
			r.setProblem(err)
			if err != nil {
				return nil, nil, err
			}
		}
		r.claimed = append(r.claimed, name)
	}
	return db, r.claimed, nil
}

// lookup returns the name of b's history, or "" if it has none.
func lookup(ctx context.Context, db *recordurl.Record, b backend.Backend) (string, error) {
	if !b.CanShareAddress() {
		return b.Address(), nil
	}
	return db.Lookup(ctx, b.Address(), b.WithLogin().ID(), b.ID())
}

// nameForWriting returns the name under which a command records an action on b. Only a console claims an existing history,
// so that one command on staging cannot take over production's.
func nameForWriting(ctx context.Context, db *recordurl.Record, b backend.Backend) (string, error) {
	if name, err := lookup(ctx, db, b); name != "" || err != nil {
		return name, err
	}
	return db.Claim(ctx, b.Address(), b.ID())
}

// selectBackend prepares source for queries about b, and returns the value for record.Query.Backend.
func selectBackend(ctx context.Context, source record.Source, b backend.Backend) (string, error) {
	switch source := source.(type) {
	case *consoleClient:
		candidates := []string{b.WithLogin().ID(), b.ID(), b.WithLogin().Name(), b.Name()}
		for i, candidate := range candidates {
			candidates[i] = url.QueryEscape(candidate)
		}
		source.backendURLs = strings.Join(candidates, " ")
	case *recordurl.Record:
		if name, err := lookup(ctx, source, b); name != "" || err != nil {
			return name, err
		}
		if b.Name() != b.Address() { // a bare address continues to select the backend that has claimed it
			return record.IdentityName(b.ID()), nil
		}
	}
	return b.Address(), nil
}
