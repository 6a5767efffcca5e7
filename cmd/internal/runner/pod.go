package runner

import (
	"cmp"
	"context"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner/podlabel"
	"github.com/lockctl/lockctl/internal/connect/kubeapi"
)

// unlabelTimeout is short because the next leader waits meanwhile, and removes the label in any case.
const unlabelTimeout = 500 * time.Millisecond

// OpenPodLabel parses the value of --pod-label, and checks that this process may label its pod.
func (r *Runner) OpenPodLabel(ctx context.Context, text string) (*podlabel.Label, error) {
	kubeapi.DisableLogging()
	ctx, cancel := interrupt.Context(ctx)
	defer cancel()
	label, err := podlabel.Open(ctx, text, r.Name, cmp.Or(r.Env.Getenv("POD_NAME"), r.Conn.Client.Owner().Host))
	return label, interrupt.Cause(ctx, cmdutil.FlagError(err, map[string]string{"pod label": "--pod-label"}))
}

// LabelPod keeps the label on this pod until lead is canceled or remove is called. remove waits for the removal.
func (r *Runner) LabelPod(lead context.Context, label *podlabel.Label) (remove func()) {
	return cmdutil.Go(lead, func(lead context.Context) {
		label.Keep(lead, func(err error) { r.Env.Logf("cannot label the pod, retrying: %v", err) })
		ctx, cancel := context.WithTimeout(context.Background(), unlabelTimeout)
		defer cancel()
		if err := label.Remove(ctx); err != nil {
			r.Env.Logf("cannot remove the pod label, so it may remain until the next leader removes it: %v", err)
		}
	})
}
