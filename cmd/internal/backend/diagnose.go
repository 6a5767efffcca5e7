package backend

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockctl/lockctl/dynamodb"
	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/k8s"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// Diagnose checks whether the backend is fit for locks, without changing it. If the backend is unusable, it returns an error
// along with a report. The report is nil only if the URL is invalid.
func (b Backend) Diagnose(ctx context.Context, o checkup.Options) (*checkup.Report, error) {
	o.Lock, o.Warn, o.Leases = cmp.Or(o.Lock, scratch.Shared), b.warn, !b.Supports(Recipes)
	r := checkup.New(o)
	err := b.explainUnavailable(ctx, b.Store.diagnose(ctx, b.url, r))
	switch {
	case err == nil:
	case r.Engine == "" && errors.Is(err, recipes.ErrInvalid):
		return nil, err
	default:
		r.Abort(err)
	}
	return r, err
}

// Given returns the guarantees of a backend with the given report. A consensus store loses nothing in a failover only if it
// has members to fail over to.
func (s Store) Given(r *checkup.Report) Guarantees {
	g := s.Guarantees
	switch single, known := r.HasOneMember(); {
	case !s.hasVoters:
	case !known:
		g.Failover = "unknown"
	case single:
		g.Failover = "no failover (single member)"
	}
	return g
}

func diagnoseKubernetes(ctx context.Context, url string, r *checkup.Report) error {
	if err := backendurl.CheckTypos(url); err != nil {
		return err
	}
	kubeapi.DisableLogging()
	return k8s.Diagnose(ctx, url, r)
}

func diagnoseDynamoDB(ctx context.Context, url string, r *checkup.Report) error {
	if err := backendurl.CheckTypos(url); err != nil {
		return err
	}
	return dynamodb.Diagnose(ctx, url, r)
}

func diagnoseRedis(ctx context.Context, url string, r *checkup.Report) error {
	disableRedisLogging()
	return redis.Diagnose(ctx, url, r)
}
