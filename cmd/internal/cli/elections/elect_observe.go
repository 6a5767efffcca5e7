package elections

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

// runObserve prints the current leader and every change until it is interrupted.
func runObserve(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	ctx, c, err := backend.ConnectAny(ctx, env, backend.NoTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	return c.KeepReading(ctx, func(ctx context.Context, c *backend.Conn) error { return observe(ctx, env, c, name) })
}

func observe(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string) error {
	e, err := c.Election(name, nil)
	if err != nil {
		return err
	}
	unreachable := false
	for view, err := range e.Observe(ctx) {
		switch {
		case err != nil:
		case env.JSON():
			err = output.WriteJSON(env, viewJSON(electionJSON{Event: output.NewEvent(c, name, "")}, view))
		case view.State == election.Unknown:
			env.Logf("%s is unreachable, retrying: %v", c.Backend.Name(), view.Err)
		default:
			if unreachable {
				env.Logf("%s is reachable again", c.Backend.Name())
			}
			_, err = fmt.Fprintf(env.Stdout, "%s  %s\n", time.Now().UTC().Format(output.EventTimeLayout), describeView(view))
		}
		if err != nil {
			return err
		}
		unreachable = view.State == election.Unknown
	}
	return nil
}

// describeView describes the leader. It escapes the text that the leader's process wrote.
func describeView(view election.View) string {
	if view.State != election.Led {
		return "no leader"
	}
	text := fmt.Sprintf("led by %s  term %d", termtext.Escape(view.Leader.Owner.String()), view.Leader.Term)
	if view.Leader.Value != "" {
		text += "  value " + termtext.Escape(strconv.Quote(view.Leader.Value))
	}
	return text
}

// viewJSON returns event with its fields filled in from view.
func viewJSON(event electionJSON, view election.View) electionJSON {
	switch view.State {
	case election.Led:
		owner := view.Leader.Owner
		event.Type, event.Term, event.Value = "leader", statejson.Token(view.Leader.Term), view.Leader.Value
		event.Owner, event.Session, event.Since = &owner, view.Leader.Session, statejson.Time(view.Leader.Since)
	case election.Vacant:
		event.Type = "vacant"
	default:
		event.Type, event.Error = "unreachable", fmt.Sprint(view.Err)
	}
	return event
}
