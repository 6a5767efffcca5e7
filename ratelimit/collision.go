package ratelimit

import (
	"context"
	"strings"

	"github.com/lockctl/lockctl/recipes"
)

// The key "admin" of the limiter "api" has the same register as the limiter "api/admin", and its key "admin/x" the same as that
// limiter's key "x". End users choose keys, so the limiter with the longer name gets the register. The other key is displaced: it
// keeps its budget under its hash for as long as the collision lasts.
//
// Only use distinguishes a limiter from a key's override, because Set stores both alike. A displaced key therefore still
// follows the settings that were Set for its name.

// excludes reports whether a stored record has the budget of a limiter other than the named one, whose key must not use it.
func (s *record) excludes(limiter string) bool {
	if s.Parent != "" {
		return len(s.Parent) > len(limiter)
	}
	return !s.Own || len(s.Procs) > 0 || s.Admitted > 0 || s.Denied > 0
}

// isInherited reports whether the record is a key's, and has no settings of its own.
func (s *record) isInherited() bool { return s.Parent != "" && !s.Own }

// claim makes a key's record the limiter's own, and reports whether it did. If neither the record nor the program has
// settings for the name, the caller is addressing the key by its full name.
func (l *Limiter) claim(s *record) bool {
	if s.Parent == "" || s.isInherited() && l.opts.Config.Rate == (Rate{}) {
		return false
	}
	if s.isInherited() {
		s.configure(l.opts.Config, false)
	}
	s.Parent, s.Exclusive = "", false
	return true
}

// supersedes reports whether the key starts with a full budget in spite of a stored record, because only another limiter's key
// has spent its tokens.
func (r *replica) supersedes(s *record) bool {
	return r.storedKey != "" && s.Exclusive && s.isInherited() && len(s.Parent) < len(r.l.name)
}

// mayBeSuperseded reports whether a limiter with a longer name could have a key with the same register.
func (r *replica) mayBeSuperseded() bool { return strings.Contains(r.storedKey, "/") }

// readKey is replica.read for a key. A displaced key first reads its name's register, to notice the end of the collision.
func (s *syncer) readKey(ctx context.Context) (err error) {
	b, r := s.b, &s.replica
	var named recipes.Snapshot[record]
	var received int64
	if s.displaced {
		named, err = readRecord(ctx, b.l.client, b.name)
	} else {
		named, received, err = r.get(ctx)
		err = checkRecord(named, err)
	}
	if err != nil {
		return err
	}
	displaced, name, config := named.Version != 0 && named.Value.excludes(b.l.name), b.name, b.initialConfig
	s.override = nil
	if !displaced && !s.displaced {
		return r.accept(ctx, named, received, config)
	}
	if displaced {
		name = hashedName(b.l.name, b.name[len(b.l.name)+1:])
	}
	if displaced && named.Value.Own {
		s.override = &named.Value.Config
		config = func(context.Context) (Config, error) { return named.Value.Config, nil }
	}
	if displaced != s.displaced { // to the lease, this is like the removal of the record
		moved, err := b.l.newReplica(name)
		if err != nil {
			return err
		}
		s.replica, s.displaced = moved, displaced
	}
	return r.read(ctx, config)
}

// followOverride applies the settings of a displaced key's name, if there are any, to its record.
func (s *syncer) followOverride(next *record) {
	if s.override != nil {
		next.configure(*s.override, true)
	} else if s.displaced {
		next.Own = false
	}
}
