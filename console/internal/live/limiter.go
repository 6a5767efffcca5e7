package live

import (
	"strings"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// LimiterOf returns the limiter whose settings the named key inherits, by the rules of operate.InspectLimit. It returns nil if the
// object is not such a key.
func (tx Tx) LimiterOf(backend string, key recipes.Object) (*Snapshot, ratelimit.Config) {
	if key.Kind != recipes.KindLimiter {
		return nil, ratelimit.Config{}
	}
	state := func(name string) (s *Snapshot, state ratelimit.State) {
		if s = tx.Get(Key(backend, recipes.Object{Kind: recipes.KindLimiter, Name: name})); s != nil {
			state, _ = ratelimit.StateOf(s.Object) // a malformed state has no settings
		}
		return s, state
	}
	stored, own := state(key.Name)
	exists := stored != nil && !stored.Object.Gone()
	for at := strings.LastIndex(key.Name, "/"); at > 0 && !own.Own; at = strings.LastIndex(key.Name[:at], "/") {
		if s, parent := state(key.Name[:at]); parent.Set && parent.Parent == "" && (!exists || own.Parent == key.Name[:at]) {
			return s, parent.Config
		}
	}
	return nil, ratelimit.Config{}
}
