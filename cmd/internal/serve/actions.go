package serve

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// ActBackendVariable is the environment variable whose URLs add to those of --act-backend.
const ActBackendVariable = "LOCKCTL_ACT_BACKEND"

// actionBackends returns, for each monitored backend, the values of --act-backend that can have its data.
func actionBackends(env *cmdutil.Env, o ConsoleOptions, monitored []backend.Backend) ([][]backend.Backend, error) {
	fromFlags, err := backend.ParseList(env, o.ActBackends, true, "--act-backend", ActBackendVariable)
	if err != nil {
		return nil, err
	}
	fromEnv, err := backend.ParseList(env, strings.Fields(env.Getenv(ActBackendVariable)), false, "", "")
	if err != nil {
		return nil, err
	}
	result := make([][]backend.Backend, len(monitored))
	for _, b := range slices.Concat(fromFlags, fromEnv) {
		if err := b.Validate(); err != nil {
			return nil, fmt.Errorf("--act-backend %s: %w", b.Name(), err)
		}
		matches := b.SameAs
		if !slices.ContainsFunc(monitored, matches) {
			matches = b.MayBe
		}
		if !slices.ContainsFunc(monitored, matches) {
			return nil, cmdutil.UsageErrorf("--act-backend %s does not match any backend that the console monitors; "+
				"specify the same servers, database, schema, table and prefix as in --backend", b.Name())
		}
		for i := range monitored {
			if matches(monitored[i]) {
				result[i] = append(result[i], b)
			}
		}
	}
	return result, nil
}

// chooseWritable returns the first candidate that has the monitored backend's data, or that backend if there are no
// candidates. It runs for each action, because the data that a login selects can change.
func chooseWritable(ctx context.Context, monitored backend.Backend, candidates []backend.Backend) (_ backend.Backend, err error) {
	for _, b := range candidates {
		if err = monitored.CheckSameData(ctx, b); err == nil {
			return b, nil
		}
		err = fmt.Errorf("cannot use --act-backend %s: %w", b.Name(), err)
	}
	return monitored, err
}

// enableActions makes the console perform the actions on shown through the result of chooseWritable. recorder may be nil.
func enableActions(shown *console.Backend, monitored backend.Backend, candidates []backend.Backend, recorder *history.Recorder) {
	shown.Act = func(ctx context.Context, by recipes.Owner) (*operate.Client, error) {
		b, err := chooseWritable(ctx, monitored, candidates)
		if err != nil {
			return nil, err
		}
		c, err := b.Open(ctx, backend.Options{NoCreate: true, Owner: by})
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
