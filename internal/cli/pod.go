package cli

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/internal/podlabel"
	"github.com/lockctl/lockctl/recipes"
)

// unlabelTimeout is short because the next leader waits meanwhile, and removes the label in any case.
const unlabelTimeout = 500 * time.Millisecond

// inPod has an owner in Kubernetes name its pod and node. The host's name is that of the pod only by default.
func (a *app) inPod(owner recipes.Owner) recipes.Owner {
	if a.env("KUBERNETES_SERVICE_HOST") == "" {
		return owner
	}
	owner.Host = a.env("POD_NAME")
	if node := a.env("NODE_NAME"); node != "" && owner.Label == "" {
		owner.Label = "node " + node
	}
	return owner
}

// openPodLabel prepares --pod-label.
func (s *session) openPodLabel(ctx context.Context, text string) (*podlabel.Label, error) {
	kubeapi.Silence()
	ctx, cancel := interruptible(ctx)
	defer cancel()
	label, err := podlabel.Open(ctx, text, s.name, cmp.Or(s.env("POD_NAME"), s.service.Owner().Host))
	return label, because(ctx, flagError(err, map[string]string{"pod label": "--pod-label"}))
}

// labelPod has the label on the pod until the lead's context ends, or remove is called, which waits for that.
func (s *session) labelPod(lead context.Context, label *podlabel.Label) (remove func()) {
	lead, cancel := context.WithCancel(lead)
	var keeping sync.WaitGroup
	keeping.Go(func() {
		label.Keep(lead, func(err error) { s.say("cannot label the pod, retrying: %v", err) })
		ctx, cancel := context.WithTimeout(context.Background(), unlabelTimeout)
		defer cancel()
		if err := label.Remove(ctx); err != nil {
			s.say("cannot remove the pod label, so it may remain until the next leader removes it: %v", err)
		}
	})
	return func() {
		cancel()
		keeping.Wait()
	}
}
