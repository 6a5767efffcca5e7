package serve

import (
	"context"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/history"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// ActBackendVariable is the environment variable whose URLs add to those of --act-backend.
const ActBackendVariable = "LOCKCTL_ACT_BACKEND"

// actionBackends checks the options that permit actions. For each monitored backend, it returns the backend to perform
// actions through: the matching --act-backend, or else the monitored backend itself.
func actionBackends(env *cmdutil.Env, o ConsoleOptions, monitored []backend.Backend) ([]backend.Backend, error) {
	switch {
	case o.AllowChanges && o.AccessFile != "":
		return nil, cmdutil.UsageErrorf("specify either --allow-changes or --access, not both; with --access, roles determine who can make changes")
	case o.AllowChanges && !IsLoopback(o.Listen):
		return nil, cmdutil.UsageErrorf("--allow-changes requires a loopback address, but --listen is %s; use --access for remote users", o.Listen)
	}
	fromFlags, err := backend.ParseList(env, o.ActBackends, true, "--act-backend", ActBackendVariable)
	if err != nil {
		return nil, err
	}
	fromEnv, err := backend.ParseList(env, strings.Fields(env.Getenv(ActBackendVariable)), false, "", "")
	if err != nil {
		return nil, err
	}
	writable := slices.Concat(fromFlags, fromEnv)
	for _, b := range writable {
		if !slices.ContainsFunc(monitored, b.SameAs) {
			return nil, cmdutil.UsageErrorf("--act-backend %s does not match any backend that the console monitors", b.Name())
		}
	}
	result := slices.Clone(monitored)
	for i, b := range monitored {
		if match := slices.IndexFunc(writable, b.SameAs); match >= 0 {
			result[i] = writable[match]
		}
	}
	return result, nil
}

// enableActions makes the console perform the actions on shown through b. recorder may be nil.
func enableActions(shown *console.Backend, b backend.Backend, recorder *history.Recorder) {
	shown.Act = func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		c, err := b.Open(ctx, backend.Options{NoCreate: true, Writes: true, Owner: by})
		if err != nil {
			return nil, err
		}
		client := operate.New(c.Client)
		if recorder != nil {
			client.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
				return recorder.Note(ctx, shown.Recorded, act, broken)
			}
		}
		return client, nil
	}
}
