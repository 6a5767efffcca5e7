package ratelimit

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A replica is the process's copy of a key's record, with its estimate of the record's logical time. Only the current
// round uses it.
type replica struct {
	l          *Limiter
	reg        *recipes.Register[record] // safe for concurrent use
	storedKey  string                    // the key as it appears in the register's name, so its length is bounded; "" for the limiter itself
	expires    bool                      // the record is a key's, and the backend can expire it
	known      recipes.Snapshot[record]  // the latest version
	receivedAt int64                     // the moment when it was received
	ownVersion uint64                    // the version that this process wrote last
	soleWriter bool                      // the last read found that version, so known is probably current

	conflict   *recipes.Snapshot[record] // the current version, if a failed write returned it
	conflictAt int64                     // the moment of that reply

	clock  clock
	trust  trust
	moment int64 // the result of the last call to now
	wall   int64 // the Unix time of that call, in nanoseconds; 0 before the first call

	skewed   int64 // the record's Skewed, as last seen
	skewedAt int64 // the moment when that value was first seen

	ageKnown  bool                     // the age of the first version has been estimated
	first     recipes.Snapshot[record] // the first version, kept until ageKnown is set
	rewritten bool                     // the last write reset the record's age without advancing its time
}

// newReplica returns an empty replica of the named register, which is the limiter's own or a key's.
func (l *Limiter) newReplica(name string) (replica, error) {
	reg, err := openRegister(l.client, name)
	key := strings.TrimPrefix(name[len(l.name):], "/")
	return replica{l: l, reg: reg, storedKey: key, expires: key != "" && l.keysExpire}, err
}

// read fetches the current version. If there is none, it creates a record for the next replace to store.
func (r *replica) read(ctx context.Context, config func(context.Context) (Config, error)) error {
	snap, received, err := r.get(ctx)
	if err = checkRecord(snap, err); err != nil {
		return err
	}
	return r.accept(ctx, snap, received, config)
}

// accept makes a version that was received at the given moment the known one.
func (r *replica) accept(ctx context.Context, snap recipes.Snapshot[record], received int64, config func(context.Context) (Config, error)) error {
	r.soleWriter = r.ownVersion != 0 && snap.Version == r.ownVersion
	if snap.Version == 0 || r.supersedes(&snap.Value) {
		c, err := config(ctx)
		if err != nil {
			return err
		}
		snap.Value = *newRecord(c, rand.Text()[:8])
		snap.Value.Exclusive = r.mayBeSuperseded()
		r.clock.reset(&snap.Value, received)
		r.ageKnown, r.trust = true, trusted
	} else {
		if r.ageKnown && !r.clock.tracks(&snap.Value) {
			r.checkBase(&snap.Value)
		}
		r.clock.observe(&snap.Value, received)
	}
	r.ageKnown = r.ageKnown || r.l.opts.Strict
	if !r.ageKnown {
		r.first = snap
	}
	r.known, r.receivedAt = snap, received
	return nil
}

func (r *replica) get(ctx context.Context) (snap recipes.Snapshot[record], received int64, err error) {
	if conflict := r.conflict; conflict != nil {
		r.conflict = nil
		r.now()
		return *conflict, r.conflictAt, nil
	}
	snap, err = r.reg.Snapshot(ctx)
	return snap, r.now(), err
}

// readRecord reads the record that is stored under a name.
func readRecord(ctx context.Context, c *recipes.Client, name string) (recipes.Snapshot[record], error) {
	r, err := openRegister(c, name)
	if err != nil {
		return recipes.Snapshot[record]{}, err
	}
	snap, err := r.Snapshot(ctx)
	return snap, checkRecord(snap, err)
}

// errForeign means that another program uses the register.
var errForeign = errors.New("the stored value is not a rate limiter")

// checkRecord returns the error of a read, or errForeign if the value is not a limiter's record.
func checkRecord(snap recipes.Snapshot[record], err error) error {
	switch {
	case errors.Is(err, recipes.ErrConflict):
		return fmt.Errorf("%w: %w", errForeign, err)
	case err == nil && snap.Version != 0 && snap.Value.Rate.problem() != "":
		return fmt.Errorf("%w: %w", errForeign, recipes.ErrConflict)
	}
	return err
}

// replace writes a record that was computed from the known version at the given moment. It returns ErrConflict if
// another process wrote first.
func (r *replica) replace(ctx context.Context, s *record, moment int64) error {
	var ttl time.Duration
	if r.expires {
		ttl = s.lifetime()
	}
	snap, err := r.known.SwapExpiring(ctx, *s, ttl)
	received := r.l.now()
	if err != nil {
		r.soleWriter = false // the next read shows which process wrote
		if errors.Is(err, recipes.ErrConflict) && snap.Known() {
			r.conflict, r.conflictAt = &snap, received
		}
		return err
	}
	if !snap.Stored.IsZero() {
		r.l.storeOffset.Store(snap.Stored.UnixNano() - received)
	}
	if !r.clock.tracks(s) {
		r.trust = trusted
	}
	r.clock.wrote(s, moment, received)
	r.known, r.receivedAt, r.ownVersion, r.rewritten = snap, received, snap.Version, false
	return nil
}
