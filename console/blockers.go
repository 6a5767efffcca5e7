package console

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/blockers"
	"github.com/lockctl/lockctl/operate"
)

// formProbeWait is how long a form waits for a probe. A holder counts as silent after 2 seconds on most stores.
const formProbeWait = 3 * time.Second

// newProber returns a prober for the backends that the console may write to.
func (c *Console) newProber() *blockers.Prober {
	writable := map[string]blockers.Connector{}
	for name, b := range c.backends {
		if b.Act != nil && c.allowsActions() {
			writable[name] = func(ctx context.Context) (*operate.Client, error) { return b.open(ctx, principal{}.owner()) }
		}
	}
	return blockers.NewProber(c.model, writable, c.actions.Do)
}

// explainLock returns a function that reports what the user may know about the blockers of a lock, after waiting for
// probes for at most the given time.
func (c *Console) explainLock(user principal, backend, name string, wait time.Duration) func() blockers.Report {
	maySee := func(name string) bool { return user.may(access.See, backend, name) }
	return func() blockers.Report { return c.prober.Explain(backend, name, maySee, wait) }
}
