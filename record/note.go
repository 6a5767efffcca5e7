package record

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// Note adds an operator action to the audit log. Use it for backends that cannot store audit entries
// themselves, such as lease stores. If the action broke any holds, pass them as broken, and the history
// records who broke them and why.
func (r *Record) Note(ctx context.Context, backend string, act recipes.Act, broken ...recipes.HoldRecord) error {
	b := newBatch()
	b.acts[actKey(&act)] = act
	for _, h := range broken {
		h.End, h.By, h.Reason = recipes.EndBroken, act.By, act.Reason
		h.Ended = recipes.Moment{At: act.At}
		b.holds[holdKey(&h)] = h
	}
	return r.write(ctx, backend, b)
}
