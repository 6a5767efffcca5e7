package ratelimit

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"math/big"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// Unless an operator has set them, a limiter's settings follow the programs. A stricter Options.Config replaces them at once.
// Any other Config is first stored as a proposal, which the processes with the stored settings withdraw when they poll. If the
// proposal stands, no such process is using the limiter. Processes that agree therefore write nothing, and no wall clock is involved.

const (
	// proposalTime is how long a proposal must stand.
	proposalTime = 4 * maintenanceInterval
	// proposalInterval is how long a process waits before it repeats a proposal that was withdrawn.
	proposalInterval = 5 * time.Second
)

// A proposer is a process's progress in replacing the stored settings with a Config that is not stricter.
type proposer struct {
	mu      sync.Mutex
	id      string // the stored proposal, or ""
	since   int64  // the moment when it was first seen
	retryAt int64  // the moment before which no proposal is made
}

// stricter reports whether c enforces a lower rate than other, or the same rate with a lower capacity.
func (c Config) stricter(other Config) bool {
	if c.Shadow != other.Shadow {
		return other.Shadow
	}
	rates := big.NewRat(c.Rate.Tokens, int64(c.Rate.Per)).Cmp(big.NewRat(other.Rate.Tokens, int64(other.Rate.Per)))
	return cmp.Or(rates, cmp.Compare(c.capacity(), other.capacity())) < 0
}

// follows reports whether the limiter's own record takes its settings from this program.
func (l *Limiter) follows(s *record) bool {
	return !s.Own && s.Parent == "" && l.opts.Config != (Config{})
}

// insist applies the program's settings to the limiter's own record if they need no proposal, and reports whether it changed.
func (l *Limiter) insist(s *record) bool {
	want := l.opts.Config
	if !l.follows(s) || want == s.Config && s.Proposal == "" || want != s.Config && !want.stricter(s.Config) {
		return false
	}
	s.adopt(want)
	return true
}

// adopt stores a program's settings. A change of policy frees no tokens, or two programs could refill the budget by taking turns.
func (s *record) adopt(c Config) {
	free, changed := s.free(), c.Policy != s.Policy
	s.configure(c, false)
	s.Proposal = ""
	if gained := s.free() - free; changed && gained > 0 {
		if c.Policy == Bucket {
			s.Level -= gained
		} else {
			s.log(gained, s.T)
			s.summarize()
		}
	}
}

// propose takes the next step toward the program's settings, and reports whether it changed s.
func (l *Limiter) propose(s *record) bool {
	p, now, withdrawn := &l.proposer, l.now(), false
	defer func() { // after the unlock, because a program's handler receives the warning
		if withdrawn {
			l.warnOfOverride(s.Config, false)
		}
	}()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !l.follows(s) || s.Config == l.opts.Config:
		p.id = ""
	case s.Proposal == "" && p.id != "":
		p.id, p.retryAt, withdrawn = "", now+int64(proposalInterval), true
	case s.Proposal == "" && now >= p.retryAt:
		s.Proposal = rand.Text()[:8]
		return true
	case s.Proposal != p.id:
		p.id, p.since = s.Proposal, now
	case p.id != "" && now-p.since >= int64(proposalTime):
		s.adopt(l.opts.Config)
		return true
	}
	return false
}

// agree reconciles the limiter's own record with the program's settings, and returns the current version. It returns ErrConflict if
// another process wrote first.
func (l *Limiter) agree(ctx context.Context, snap recipes.Snapshot[record]) (recipes.Snapshot[record], error) {
	next := snap.Value.clone()
	changed := next.isInherited() && l.claim(next) || l.insist(next) || l.propose(next)
	if !changed {
		return snap, nil
	}
	next.Lag = unknown // T is already out of date
	written, err := snap.Swap(ctx, *next)
	if err == nil {
		l.propose(written.Value.clone()) // notes the proposal
	}
	return written, err
}

// awaitAgreement is for a limiter that may not last as long as a proposal. It waits for the outcome of a proposal, if one is needed, and
// reports whether the program's settings have replaced the stored ones.
func (l *Limiter) awaitAgreement(ctx context.Context) bool {
	if v := l.base.view.Load(); !v.known || v.own || l.opts.Config == (Config{}) || v.config == l.opts.Config {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*proposalTime+l.opts.Timeout)
	defer cancel()
	for {
		config, err := l.base.loadConfig(ctx)
		if err == nil && (config == l.opts.Config || !l.proposer.pending()) {
			return config == l.opts.Config
		}
		if err = cmp.Or(err, retry.Sleep(ctx, maintenanceInterval)); err != nil {
			l.client.Warn(ctx, &recipes.Warning{Level: slog.LevelWarn, Message: "cannot change a rate limit", Err: fmt.Errorf("limiter %q: %w", l.name, err)})
			return false
		}
	}
}

func (p *proposer) pending() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.id != ""
}
