package zk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// startSurvey returns a survey that compares the ensembles of servers.
func (s *store) startSurvey() onecluster.Survey {
	return wire.NewEnsembleSurvey(s.opts.TTL, s.opts.tls, s.opts.sasl, &s.background)
}

// surveyPatience is how long a survey may take before its server has to prove that it is current.
const surveyPatience = 100 * time.Millisecond

// checkSession calls checkEnsemble for a new session. The survey has its own connections, so the session syncs in the meantime.
// If that makes it leave a lagging server, the survey starts over on the new one.
func (s *store) checkSession(ctx context.Context, z *zkSession) error {
	for {
		dials := z.dials()
		surveying, abandon := context.WithCancel(ctx)
		stop := lifetime.Repeat(surveying, surveyPatience, func(ctx context.Context) (time.Duration, bool) {
			_ = z.sync(ctx) // only its delay matters
			if z.dials() != dials {
				abandon()
			}
			return surveyPatience, true
		})
		err := s.checkEnsemble(surveying, z.conn.transport.Server())
		stop()
		abandoned := surveying.Err() != nil && ctx.Err() == nil
		abandon()
		if !abandoned {
			return err
		}
		if err := retryUntilReply(ctx, func() error { return z.sync(ctx) }); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
}

// checkEnsemble checks the server that has granted a new session. For the store's first session, all servers must belong to
// one ensemble. A later session must be on that ensemble. After ErrSessionOver, another session may succeed.
func (s *store) checkEnsemble(ctx context.Context, server string) (err error) {
	switch {
	case s.guard == nil:
	case s.guard.Checked():
		err = s.guard.Verify(ctx, server)
	default:
		survey := s.startSurvey()
		defer survey.Close()
		err = s.guard.Check(ctx, survey, server)
	}
	switch {
	case err == nil, errors.Is(err, recipes.ErrInvalid):
		return err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %s: %w", driver.ErrSessionOver, server, err)
}

// nameEnsembles returns a name for the ensemble of each server, or "" if that is unknown. It skips the servers that are "".
func (s *store) nameEnsembles(ctx context.Context, servers []string) (names []string, err error) {
	names = make([]string, len(servers))
	count := 0
	for i, anchor := range servers {
		if anchor == "" || names[i] != "" {
			continue
		}
		count++
		names[i] = fmt.Sprint("ensemble ", count)
		if err := s.nameMatches(ctx, servers[i:], names[i:]); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// nameMatches copies the name of the first server to the others in its ensemble.
func (s *store) nameMatches(ctx context.Context, servers, names []string) error {
	survey := s.startSurvey()
	defer survey.Close()
	if _, err := survey.Anchor(ctx, servers[0]); err != nil {
		return err
	}
	for i, server := range servers {
		if server == "" || names[i] != "" {
			continue
		}
		same, err := survey.Matches(ctx, server)
		if err != nil {
			return err
		}
		if same {
			names[i] = names[0]
		}
	}
	return nil
}
