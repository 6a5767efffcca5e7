package console

import (
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/redact"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// scopeInterval is the minimum time between updates of a scope.
	scopeInterval = 20 * time.Millisecond
	// scopeIdle is how long a scope is kept after its last request. Open pages reconnect more often than that; see
	// stream.Timing.Reauthenticate.
	scopeIdle = 15 * time.Minute
)

// scopes provides the pages of users with restricted rights. All users with the same access.Rights.Scope share a
// redacted mirror of the model, and the pages that are rendered from it. Access control is therefore applied before
// rendering, and no template has to check what its reader may see.
type scopes struct {
	all    *ui.Pages // unrestricted
	config ui.Config
	// anonymous is set if there is no policy. Streams then stay open indefinitely, so the one scope never counts as idle.
	anonymous bool

	running lifetime.Group

	mu      sync.Mutex
	byKey   map[string]*scope
	started bool
}

type scope struct {
	pages    *ui.Pages
	lastUsed time.Time // guarded by scopes.mu

	mu     sync.Mutex
	mirror *live.Mirror
}

// sync brings the mirror up to date, and returns a channel that is closed by the next change.
func (sc *scope) sync() <-chan struct{} {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.mirror.Sync()
}

func newScopes(all *ui.Pages, config ui.Config, anonymous bool) *scopes {
	return &scopes{all: all, config: config, anonymous: anonymous, byKey: map[string]*scope{}}
}

// pagesFor returns the pages for users with the given rights, or nil if they may see nothing.
func (s *scopes) pagesFor(r access.Rights) *ui.Pages {
	restricts := func(verb access.Verb) bool { return !r.MayAll(verb, "", "") }
	if !slices.ContainsFunc([]access.Verb{access.See, access.SeeValues, access.Ask, access.Configure}, restricts) {
		return s.all
	}
	model := s.all.Model
	backends := slices.DeleteFunc(model.BackendNames(), func(name string) bool { return !r.MayIn(access.See, name) })
	if len(backends) == 0 {
		return nil
	}
	sc := s.open(r, backends)
	sc.sync() // a page is as current as the model, also right after an action or a successful readiness check
	return sc.pages
}

// open returns the scope for the given rights, and creates it if necessary.
func (s *scopes) open(r access.Rights, backends []string) *scope {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.Scope()
	sc := s.byKey[key]
	if sc == nil {
		mirror := live.NewMirror(s.all.Model, backends, redact.For(s.all.Model, r))
		sc = &scope{pages: ui.NewPages(mirror.Model, s.configFor(r)), mirror: mirror}
		sc.pages.SummaryInterval, sc.pages.PanelInterval = s.all.SummaryInterval, s.all.PanelInterval
		s.byKey[key] = sc
		if s.started {
			s.follow(key, sc)
		}
	}
	sc.lastUsed = time.Now()
	return sc
}

// start makes all scopes follow the model, so that a console has goroutines only while it runs.
func (s *scopes) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.started = true
	for key, sc := range s.byKey {
		s.follow(key, sc)
	}
}

func (s *scopes) follow(key string, sc *scope) {
	if !s.running.Go(func() { s.maintain(key, sc) }) { // the console has stopped
		sc.mirror.Close()
	}
}

// configFor returns the configuration of the pages for the given rights.
func (s *scopes) configFor(r access.Rights) ui.Config {
	config := s.config
	config.MayAcknowledge = func(p problems.Problem) bool { return mayAcknowledge(r, p) }
	config.MaySee = func(p problems.Problem) bool {
		return p.Name == "" && r.MayIn(access.See, p.Backend) || p.Name != "" && r.May(access.See, p.Backend, p.Name)
	}
	config.MaySeeFreeze = func(backend string, f recipes.Freeze) bool {
		prefix, isPrefix := f.Prefix()
		return isPrefix && r.MayAny(access.See, backend, prefix) || r.May(access.See, backend, prefix)
	}
	if s.anonymous { // the buttons lead to the equivalent commands
		return config
	}
	config.MayFreeze = func(backend string, f recipes.Freeze) bool {
		prefix, isPrefix := f.Prefix()
		return isPrefix && r.MayAll(access.Configure, backend, prefix) || !isPrefix && r.May(access.Configure, backend, prefix)
	}
	config.MayFreezeIn = func(backend string) bool { return r.MayIn(access.Configure, backend) }
	return config
}

// maintain keeps a scope's mirror up to date until the scope is idle or the model is closed.
func (s *scopes) maintain(key string, sc *scope) {
	defer sc.mirror.Close()
	changed := sc.sync()
	ctx, idleCheck := s.all.Model.Context(), time.NewTicker(scopeIdle/3)
	defer idleCheck.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
			if retry.Sleep(ctx, scopeInterval) != nil {
				return
			}
			changed = sc.sync()
		case <-idleCheck.C:
			if s.removeIfIdle(key) {
				return
			}
		}
	}
}

func (s *scopes) removeIfIdle(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sc := s.byKey[key]
	idle := sc == nil || !s.anonymous && time.Since(sc.lastUsed) > scopeIdle
	if idle {
		delete(s.byKey, key)
	}
	return idle
}

// wait waits for all scopes to stop after the model has been closed.
func (s *scopes) wait() { s.running.Stop() }
